package cputime

// An Activity remembers whether light names have recently wanted the replica's time.
type Activity struct {
	// Linger is how long a light name counts as active after it was seen.
	Linger int64
	// light holds the last two light names, newest first. With only one, a name could hide all others behind itself.
	light [2]sighting
}

type sighting struct {
	name  string
	until int64
}

// Notice records that a light name is active.
func (a *Activity) Notice(name string, now int64) {
	if a.light[0].name != name {
		a.light[1] = a.light[0]
	}
	a.light[0] = sighting{name: name, until: now + a.Linger}
}

// Rival returns a light name, other than the given one, that has been active since the given time, or else "".
func (a *Activity) Rival(name string, since int64) string {
	for _, s := range a.light {
		if s.name != name && s.until >= since {
			return s.name
		}
	}
	return ""
}

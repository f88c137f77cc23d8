package pbftclient

// maxSessions is the number of sessions that replicas allow per stream.
const maxSessions = 65536

// A sessionTable holds a client's sessions, and assigns the handles by which the replicas refer to them. Permanent
// sessions have the handles below maxSessions, and temporary ones (submit_number.go) have the rest. The client's
// mutex guards the table.
type sessionTable struct {
	sessions      []*Session                // sessions holds the permanent sessions, by handle.
	byID          map[string]*Session       // byID holds the permanent sessions, by client id.
	temporaries   map[uint32]*Session       // temporaries holds the temporary sessions, by handle.
	temporaryOf   map[temporaryKey]*Session // temporaryOf holds the same, by client id and session number.
	lastTemporary uint32                    // lastTemporary is the handle of the latest temporary session.
}

func newSessionTable() sessionTable {
	return sessionTable{
		byID:        make(map[string]*Session),
		temporaries: make(map[uint32]*Session),
		temporaryOf: make(map[temporaryKey]*Session),
	}
}

// each calls f for every session, permanent or temporary.
func (t *sessionTable) each(f func(*Session)) {
	for _, s := range t.sessions {
		f(s)
	}
	for _, s := range t.temporaries {
		f(s)
	}
}

// at returns the session with the given handle, or nil if there is none.
func (t *sessionTable) at(handle uint32) *Session {
	if int(handle) < len(t.sessions) {
		return t.sessions[handle]
	}
	return t.temporaries[handle]
}

// nextTemporaryHandle returns an unused handle for a temporary session. The handles wrap around at 2^32.
func (t *sessionTable) nextTemporaryHandle() uint32 {
	for {
		t.lastTemporary = max(t.lastTemporary+1, maxSessions)
		if t.temporaries[t.lastTemporary] == nil {
			return t.lastTemporary
		}
	}
}

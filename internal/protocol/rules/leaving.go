package rules

import (
	"slices"
	"strconv"
)

// Leaving stands in for the organisation of the replicas whose removal has been approved, but which must wait their
// turn because only one voter may retire per epoch. It is not a valid name, so no organisation can have it.
const Leaving = "LEAVING"

// NotALeaver is a text of version 3, and must never change.
const NotALeaver Text = "replica %d cannot be added or get a new key while it is listed as LEAVING"

// Leavers returns the indexes of the replicas that are Leaving, in the order in which they retire.
func (o Owners) Leavers() (indexes []int) {
	for _, member := range o.Members(Leaving) {
		if i, err := strconv.Atoi(member); err == nil {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// Check validates the names of the organisations. Only replicas can be Leaving.
func (o Owners) Check() error {
	onlyReplicas := len(o.Leavers()) == len(o.Members(Leaving))
	return CheckNames(slices.DeleteFunc(o.Names(), func(name string) bool { return name == Leaving && onlyReplicas })...)
}

// Retire removes a replica from settings that a cluster has accepted in a change.
func Retire(settings []byte, replica int) ([]byte, error) {
	s, err := readVersioned(ValuesOf(settings), false)
	if err != nil {
		return nil, err
	}
	s.Nodes[replica] = Node{Removed: true}
	s.Organisations = s.Owners().String()
	return s.encode(), nil
}

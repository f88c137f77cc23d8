package statemachine

// FloorOf returns the floor that the cluster's last rollback has set, or 0 if there has been none. A rollback is a
// restore, or a seal that may have lost writes. The floor grows by 31,250 for each second between two rollbacks, so a
// counter that continues from it does not repeat the numbers that the lost writes had taken.
//
// It returns 0 for a state without a Floor method.
func FloorOf(st View) int64 {
	if v, ok := find[interface{ Floor() int64 }](st); ok {
		return v.Floor()
	}
	return 0
}

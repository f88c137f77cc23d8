package platform

// ForbidCoreDumps does nothing, because Go turns Windows Error Reporting off unless GOTRACEBACK asks for it.
func ForbidCoreDumps() {}

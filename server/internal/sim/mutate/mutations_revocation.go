package main

func init() {
	for _, m := range revocationMutations {
		m.pkg = "client/door"
		mutations = append(mutations, m)
	}
}

const (
	trustFile    = "client/door/tls_trust.go"
	tlsFilesFile = "client/door/tls_files.go"
	pemFile      = "internal/cluster/keys/pem.go"
)

// revocationMutations break the rules by which a proxy decides whose certificates it accepts.
var revocationMutations = []mutation{
	{id: "m700", what: "only the first of several values in DER is used", scenario: "TestAllOfAFileTakesEffectHoweverItWasSaved", says: "a valid caller is locked out", patches: []patch{
		{tlsFilesFile, "return values, values != nil", "return values[:min(1, len(values))], values != nil"},
	}},
	{id: "m701", what: "whatever follows a value in DER is ignored", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{tlsFilesFile, "			return nil, false\n", "			break\n"},
	}},
	{id: "m702", what: "an authority that cannot be parsed is skipped", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{tlsFilesFile, "x509.ParseCertificate(der)\n", "x509.ParseCertificate(der)\n		if err != nil {\n			continue\n		}\n"},
	}},
	{id: "m703", what: "a list that cannot be parsed is skipped", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{tlsFilesFile, "list, err := parseList(der)\n", "list, err := parseList(der)\n		if err != nil {\n			continue\n		}\n"},
	}},
	{id: "m704", what: "DER beside UTF-16 is taken for a comment", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{pemFile, "bytes.ContainsAny(narrow, derTags) || ", ""},
	}},
	{id: "m705", what: "zeros are taken for a comment", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{pemFile, `"\x00"+derTags`, "derTags"},
	}},
	{id: "m706", what: "a part of a block is taken for a comment", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{pemFile, "edges > 2*len(blocks)", "edges < 0"},
	}},
	{id: "m707", what: "bare base64 is taken for a comment", scenario: "TestAFileIsRefusedIfAPartWouldBeLost", says: "a proxy starts with a part of the file", patches: []patch{
		{pemFile, " || bareDER.MatchString(between)", ""},
	}},
	{id: "m708", what: "a revoked authority stays in the pool", scenario: "TestARevokedAuthorityVouchesForNobody", says: "a caller gets in", patches: []patch{
		{trustFile, "t.unrevoked(authorities)", "authorities"},
	}},
	{id: "m709", what: "a revocation reaches only one authority further down", scenario: "TestARevokedAuthorityVouchesForNobody", says: "a caller gets in", patches: []patch{
		{trustFile, "		before = len(left)\n", "		before = 0\n"},
	}},
	{id: "m710", what: "the authorities that a caller sends are not checked", scenario: "TestARevokedAuthorityVouchesForNobody", says: "a caller gets in", patches: []patch{
		{trustFile, "range chain {", "range chain[:1] {"},
	}},
	{id: "m711", what: "a resumed session keeps its authority", scenario: "TestARevocationEndsTheSessionsThatACallerCouldResume", says: "a session outlasts", patches: []patch{
		{trustFile, "if s.DidResume {", "if false {"},
	}},
	{id: "m712", what: "an open connection keeps its authority", scenario: "TestAnOpenConnectionLapsesWithItsAuthority", says: "the open connection is served: true", patches: []patch{
		{"client/door/pass.go", "!slices.Equal(current.anchors, p.trust.anchors)", "false"},
	}},
	{id: "m713", what: "a list applies to the certificates of other issuers", scenario: "TestRevokingOneCallerLocksOutNoOther", says: "a valid caller is locked out", patches: []patch{
		{trustFile, " && c.Issuer.String() == r.issuer", ""},
	}},
	{id: "m714", what: "a foreign list is ignored", scenario: "TestAListIsIgnoredOnlyIfAnotherTrustedAuthorityHasSignedIt", says: "the certificate got <nil>", patches: []patch{
		{trustFile, "return r.foreign && ", "return false && "},
	}},
	{id: "m715", what: "every list counts as foreign", scenario: "TestARevokedAuthoritysListLocksOutNobodyElse", says: "a valid caller is locked out", patches: []patch{
		{trustFile, "!slices.ContainsFunc(authorities, r.isSignedBy)", "r.list != nil"},
	}},
	{id: "m716", what: "an overdue list raises no alert", scenario: "TestAListThatBecomesOverdueStillAppliesAndRaisesTheAlert", says: "the alert is raised: false", patches: []patch{
		{"client/door/tls_health.go", "checkDue(t.lists.value)", "nil"},
	}},
}

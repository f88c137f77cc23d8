package main

func init() { mutations = append(mutations, doorMutations...) }

const (
	flagsPackage = "client/etcdproxy"
	accessFile   = flagsPackage + "/flags_access.go"

	strangerTest = "TestAStrangerGetsInOnlyIfTheOperatorSaysSo"
)

// doorMutations break the rules that decide who may call a proxy, and where replies may go.
var doorMutations = []mutation{
	{id: "o1", what: "a proxy serves every user of its machine", pkg: "client/command", scenario: strangerTest, says: `fate is "gets in"`, patches: []patch{
		{accessFile, "(f.openOnLoopback && a.IsLoopback())", "a.IsLoopback()"},
	}},
	{id: "o2", what: "TLS alone counts as authentication", pkg: "client/command", scenario: strangerTest, says: `fate is "gets in"`, patches: []patch{
		{accessFile, `a.Secure && f.certificates.CAFile != ""`, "a.Secure"},
	}},
	{id: "o3", what: "every user may open a socket", pkg: "client/command", scenario: strangerTest, says: `fate is "gets in"`, patches: []patch{
		{"client/door/address.go", "0o660", "0o666"},
	}},
	{id: "o4", what: "--allow-anonymous is accepted beside users", pkg: "client/command", scenario: strangerTest, says: `want "no proxy"`, patches: []patch{
		{accessFile, "if f.anonymous && (", "if false && ("},
	}},
	{id: "o5", what: "passwords cross the network in plain text", pkg: "client/command", scenario: strangerTest, says: `want "no proxy"`, patches: []patch{
		{accessFile, "hasUsers && a.IsExposed()", "false && a.IsExposed()"},
	}},
	{id: "o6", what: "a proxy falls back to the administrator's key", pkg: "client/command", scenario: "TestAProxyNeverFallsBackToTheAdministratorsKey", says: "did not ask for a key", patches: []patch{
		{"client/command/keys_identity.go", "o.withoutKey != nil", "false"},
	}},
	{id: "o7", what: "pbft serve ignores that etcd required passwords", pkg: "client/command", scenario: "TestAProxyServesImportedDataOnlyWithPasswords", says: "imported data listens", patches: []patch{
		{"client/command/proxy_serve.go", "etcd.CheckImported(c.file)", "error(nil)"},
	}},
	{id: "o8", what: "certificates at one address vouch for a plain one", pkg: flagsPackage, scenario: "TestEveryAddressOfAProxyMustBeProtected", says: "want the open address", patches: []patch{
		{accessFile, "checksCertificates := a.Secure && ", "checksCertificates := "},
	}},
	{id: "o9", what: "the ports of --listen-ready-urls are not checked", pkg: flagsPackage, scenario: "TestEveryAddressOfAProxyMustBeProtected", says: "want the open address", patches: []patch{
		{flagsPackage + "/flags.go", "f.checkAccess(slices.Concat(f.api, f.ready))", "f.checkAccess(f.api)"},
	}},
	{id: "o10", what: "an empty value switches a protection off", pkg: flagsPackage, scenario: "TestAnEmptyValueNeverSwitchesAProtectionOff", says: "want a refusal", patches: []patch{
		{accessFile, "!slices.Contains(protections, flag)", "true"},
	}},
	{id: "o11", what: "pbftd etcd serves other machines", pkg: flagsPackage, scenario: "TestUnsafeOrUselessFlagsAreRefused", says: "whoever can reach", patches: []patch{
		{accessFile, "f.openOnLoopback && a.IsLoopback()", "f.openOnLoopback"},
	}},
	{id: "o12", what: "deleting an import's users opens its data", pkg: flagsPackage, scenario: "TestImportedDataKeepsNeedingAPassword", says: "for the imported store", patches: []patch{
		{accessFile, "c.HadPasswords || ", ""},
	}},
	{id: "o13", what: "a cluster with keys posts to unlisted ports", pkg: gatewayPackage, scenario: "TestLoopbackMustBeListedUnlessTheClusterIsLocalAndHasNoKeys", says: "is allowed: true", patches: []patch{
		{gatewayPackage + "/server_port.go", " && isLocalTrial(c)", ""},
	}},
	{id: "o14", what: "a proxy posts to unlisted ports of its machine", pkg: "client/proxy", scenario: "TestAProxyPostsOnlyToListedHostsWhoeverCalls", says: "the refusal over", patches: []patch{
		{"client/proxy/proxy.go", "Methods: methods,", "Methods: methods, LoopbackReplies: true,"},
	}},
}

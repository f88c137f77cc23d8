package crypto

// These are exported for the external tests, which also use packages that import this one.
var (
	TestCluster = testCluster
	AllTags     = allTags
	TestLeaves  = testLeaves
	SmallOrder  = smallOrder
)

// testCluster is 00 01 02 ... 1f.
var testCluster = func() (c ClusterID) {
	for i := range c {
		c[i] = byte(i)
	}
	return c
}()

// allTags lists every tag.
var allTags = []Tag{
	TagRequest, TagBatch, TagNull, TagGroup, TagBlock, TagResult, TagValue, TagLeaf, TagNode, TagBucket,
	TagClient, TagClientPage, TagCheckpoint, TagViewChange, TagNewView, TagReply, TagConfig, TagRejoin, TagOpen,
	TagBlockVoucher, TagReadVoucher,
}

func testLeaves(n int) []Digest {
	leaves := make([]Digest, n)
	for i := range leaves {
		leaves[i] = testCluster.Hash(TagLeaf, AppendU64(nil, uint64(i)))
	}
	return leaves
}

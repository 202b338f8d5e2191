package namespace

// These versions of the node protocol introduced a feature.
//
// Deprecated: a node's gates use the table of formats. Nothing replaces these for other programs.
const (
	UnifiedProtocol    = 8
	DelegationProtocol = 10
	SnapshotProtocol   = 11
	ConditionProtocol  = 13
	TenantProtocol     = 14
	WhiteoutProtocol   = 15
	TreeProtocol       = 16
	ScaleProtocol      = 18
	FragmentProtocol   = 21
)

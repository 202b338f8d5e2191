package control

// These versions of the node protocol introduced a feature.
//
// Deprecated: a node's gates use the table of formats. Nothing replaces these for other programs.
const (
	GrowthProtocol = 19
	SignInProtocol = 20
	MirrorProtocol = 22
)

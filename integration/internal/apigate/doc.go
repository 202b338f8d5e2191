// Package apigate tests that the working tree still offers the public surface of the latest release.
//
// That was recorded from its source and its binary, and is in testdata; see description_test.go.
// Additions pass, and removals fail unless dropped_test.go lists them.
//
//	goapi_test.go     exported Go names of the public packages, by apidiff
//	consumers_test.go the release's examples and external tests compile against the working tree
//	json_test.go      JSON fields, from type information
//	cli_test.go       commands, flags, mount options, config keys and environment variables
//	http_test.go      routes and metrics of a running node and a running mount; the metrics catalogue
//
// The tests need neither FUSE nor root. They read the tree through the go command, which the test
// cache does not track: run them with -count=1.
package apigate

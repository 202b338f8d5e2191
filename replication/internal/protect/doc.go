// Package protect groups what guards against loss: snapshots, mirrors, the consistency check, and
// the recount after a recovery.
//
// The code is in the packages below. This directory has their tests that need a running node.
package protect

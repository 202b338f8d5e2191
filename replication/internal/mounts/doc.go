// Package mounts groups what a node does for mounts: delegations, file locks, open-file references
// and the change stream.
//
// The code is in the packages below. This directory has their tests that need a running node.
package mounts

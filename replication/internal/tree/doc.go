// Package tree groups the namespace: paths, objects, files, listings, renames, split directories
// and versions, and the pipeline that commits their changes.
//
// The code is in the packages below. This directory has their tests that need a running node. It
// also has those of package txn, whose transactions are changes of the tree.
package tree

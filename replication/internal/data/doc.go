// Package data groups the life of stored bytes: writing, reading, encrypting, repairing, rewriting
// and reclaiming them.
//
// The code is in the packages below. This directory has their tests that need a running node.
package data

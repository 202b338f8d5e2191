// Package cluster groups what nodes do together: membership, fault detection, administration,
// users, growth and upgrades.
//
// The code is in the packages below. This directory has their tests that need a running node.
package cluster

// Package node groups what one node has by itself: its directories, disks, secrets and Raft
// replicas.
//
// The code is in the packages below. This directory has their tests that need a running node.
package node

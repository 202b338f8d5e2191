// Package bucket groups what belongs to a whole bucket: its creation, settings, quota, labels and
// webhooks.
//
// The code is in the packages below. This directory has their tests that need a running node.
package bucket

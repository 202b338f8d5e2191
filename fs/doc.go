// Package fs mounts a BucketDB cluster as a filesystem through FUSE, using only the REST client.
// See DESIGN.md for the protocols and docs/semantics.md for the behavior.
//
// Lock order:
//
//	dirHandle.mu, or the mutex of a readahead.Reader
//	  lease.Session.Fence
//	    invalidator.mu
//	      icache.Table
//	        file.mu
//	          pageTracker.mu, and the mutexes of the other components
//
// Only dirHandle.mu is held while waiting for the cluster or for a kernel notification.
package fs

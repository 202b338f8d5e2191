// Package fs mounts a BucketDB cluster as a filesystem through FUSE, using only the REST client.
// See DESIGN.md for the protocols and docs/semantics.md for the behavior.
//
// Lock order:
//
//	lease.Session.Fence
//	  dirHandle.mu, invalidator.mu, the mutexes of icache.Lookahead and readahead.Reader
//	    icache.Table
//	      file.mu
//	        pageTracker.mu, and the mutexes of the other components
//
// Only dirHandle.mu is held during a request to the cluster, and no lock during a kernel
// notification.
package fs

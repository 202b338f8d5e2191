// Package fs mounts a BucketDB cluster as a filesystem through FUSE, using only the REST client. It
// adapts the kernel's requests to a client that knows nothing of FUSE. See DESIGN.md for the parts
// and their protocols, and docs/semantics.md for the behavior.
package fs

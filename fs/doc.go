// Package fs mounts a BucketDB cluster as a filesystem through FUSE, using only the REST client.
// Pass an api.Client to NewBackend, and the result to Mount. Server.Unmount ends the mount.
//
// The package adapts the kernel's requests to a client that knows nothing of FUSE. See DESIGN.md
// for the parts and their protocols, and docs/reference/semantics.md for the behavior.
package fs

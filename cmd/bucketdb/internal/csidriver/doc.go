// Package csidriver serves buckets as volumes of the Container Storage Interface, on Linux.
//
// A restart of a container kills all of its processes, so the work is split in two:
//
//   - The Driver serves Kubernetes. It keeps no state: volumes are buckets, and published volumes
//     are entries of the mount table. It can be killed at any time.
//   - The Mounter runs in a pod of its own, and is the parent of one "bucketdb mount" for each
//     target path. The Driver forwards NodePublishVolume to it unchanged, so their protocol is that
//     of the specification and the two can be of different releases. A new Mounter takes the
//     mounts over from a running one: see succession.go.
//
// Invariants:
//
//   - A bucket that the Driver creates has the owner "csi:NAME" from its first commit. The Driver
//     adopts and deletes no other bucket. The quota is set last, so a retry after a crash finishes
//     a bucket that has none.
//   - A clone has the owner "csi-clone:SOURCE:NAME" instead. The cluster marks it until it is
//     complete, so a retry resumes it and never overwrites a volume in use. The Driver deletes
//     only the snapshots that it named: "csi-NAME", and "clone-for-BUCKET" while it clones a volume.
//   - Only the Driver creates and removes target directories. A mount that completes after its
//     caller gave up either finds no directory, or makes the removal fail until it is unmounted.
//   - A published target is never bare: a container that started then would write to the node's
//     disk without an error. Each mount lies on a guard, a dead mount of the same volume, so the
//     target fails with ENOTCONN whether the mount dies, is unmounted, or is being replaced. A dead
//     mount without a guard becomes the guard of the next. Only
//     unpublishing, or the failure of the call that placed it, removes a guard.
//   - A mount that has failed after a crash counts as dead. It is detached, and the next lies on the
//     guard, so that no mount propagates to a container that still has the failed one.
//   - Both hold for the kubelet's bind mounts of a subPath: see rebindSubPaths.
//   - The Mounter aborts the connection of a mount that was killed but cannot exit, so that calls
//     on it fail instead of hanging.
//   - Requests choose neither the cluster's address nor any local file but the target path.
//
// Mounting and unmounting are system calls: the image has no mount(8) or fusermount.
package csidriver

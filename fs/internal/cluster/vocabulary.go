package cluster

import (
	"errors"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DiskBlock is the granularity of holes and free space. Programs probe it with lseek and rely on it.
const DiskBlock = 4096

// ErrNoEntry is the error for a name that does not exist.
var ErrNoEntry = object.Errorf(object.KindNotFound, "no such file or directory")

// IsMissing reports whether err says that a name does not exist.
func IsMissing(err error) bool {
	return object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindBucketNotFound)
}

// IsGone reports whether err says that an inode does not exist.
func IsGone(err error) bool {
	return object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindStale)
}

// IsNoSpace reports whether err is a full disk or an exceeded quota.
func IsNoSpace(err error) bool {
	return object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota)
}

// OutcomeUnknown reports whether a failed request may have been applied. One that the cluster
// explicitly refused was not.
func OutcomeUnknown(err error) bool {
	if errors.Is(err, ErrNotSent) {
		return false
	}
	switch object.KindOf(err) {
	case object.KindNoSpace, object.KindQuota, object.KindOverload, object.KindTooLarge, object.KindInvalid,
		object.KindPermission, object.KindUnauthenticated, object.KindReadOnly, object.KindNotSupported,
		object.KindNotFound, object.KindBucketNotFound, object.KindStale:
		return false
	}
	return true
}

// IsOutage reports whether a request has failed without the cluster's verdict, so that its data must be
// kept for a repetition. Refused credentials are no verdict on a change: the mount may get others.
func IsOutage(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindOverload, object.KindUnauthenticated:
		return true
	}
	return errors.Is(err, api.ErrNoVerdict)
}

// LacksVerdict reports whether an outage or a signal has ended the wait for a request.
func LacksVerdict(err error) bool { return IsOutage(err) || object.IsKind(err, object.KindCanceled) }

// ErrNotSent is in the error of a change that was never sent, because it had to follow a queued call
// or a renewal of the session.
var ErrNotSent = errors.New("the change was not sent")

// IsLegalName reports whether name can be a path component. Keys may have components that cannot ("",
// ".", over 255 bytes). Nodes list those under aliases.
func IsLegalName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= object.MaxName && !strings.ContainsAny(name, "/\x00")
}

//go:build linux

package csidriver

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func missing(field string) error { return invalid("the request has no %s", field) }

// asStatus gives an error its gRPC code, unless it has one. Kubernetes takes Canceled,
// DeadlineExceeded and Unavailable to mean that the operation may still take effect.
func asStatus(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	code := codes.Internal
	switch object.KindOf(err) {
	case object.KindNotFound, object.KindBucketNotFound, object.KindNotDirectory:
		code = codes.NotFound
	case object.KindInvalid, object.KindNameTooLong:
		code = codes.InvalidArgument
	case object.KindUnauthenticated:
		return status.Errorf(codes.Unauthenticated, "%v (check access_key and secret_key in the Secret)", err)
	case object.KindPermission:
		return status.Errorf(codes.PermissionDenied,
			"%v (provisioning needs the owner role on all buckets, and mounting a role on the volume's)", err)
	case object.KindNotEmpty, object.KindBusy, object.KindVersion, object.KindNotSupported:
		code = codes.FailedPrecondition
	case object.KindNoSpace, object.KindQuota:
		code = codes.ResourceExhausted
	case object.KindUnavailable, object.KindOverload, object.KindConflict:
		code = codes.Unavailable
	case object.KindTimeout:
		code = codes.DeadlineExceeded
	case object.KindCanceled:
		code = codes.Canceled
	}
	return status.Error(code, err.Error())
}

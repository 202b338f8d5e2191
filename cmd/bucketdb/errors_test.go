package main

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestAdvice: what a newcomer meets says what to do next.
func TestAdvice(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"no node":                   {&os.SyscallError{Syscall: "connect", Err: syscall.ECONNREFUSED}, "bucketdb server"},
		"no such host":              {object.Errorf(object.KindUnavailable, "no answer: %w", &net.DNSError{Name: "nosuch", IsNotFound: true}), "cannot resolve nosuch"},
		"no such bucket":            {&object.Error{Kind: object.KindBucketNotFound, Err: &api.Problem{Message: "no bucket", Hint: "POST /buckets"}}, "bucketdb mb"},
		"store in use":              {openAdvice(object.Errorf(object.KindBusy, "in use")), "stop it"},
		"unfinished recovery":       {openAdvice(object.Errorf(object.KindBusy, "%w", recovery.ErrUnfinished)), "that command"},
		"data of another user":      {openAdvice(&os.PathError{Op: "open", Path: "x", Err: syscall.EACCES}), "-metadata and -storage"},
		"a file for a directory":    {openAdvice(&os.PathError{Op: "open", Path: "x", Err: syscall.ENOTDIR}), "-metadata and -storage"},
		"disk full":                 {openAdvice(&os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}), "Free some space"},
		"disk full, told by Badger": {openAdvice(errors.New("cannot write pid file: no space left on device")), "Free some space"},
	} {
		if text := cli.Format(c.err); !strings.Contains(text, "\n  ") || !strings.Contains(text, c.want) {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestRefusalByTheClusterDoesNotBlameFilePermissions(t *testing.T) {
	refusal := object.Errorf(object.KindPermission, "the cluster continues without this node")
	if text := cli.Format(openAdvice(refusal)); strings.Contains(text, "cannot write") {
		t.Error(text)
	}
}

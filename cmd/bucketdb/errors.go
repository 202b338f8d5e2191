package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// usageError is a command line that cannot be carried out as it stands.
type usageError struct {
	command string
	err     error
}

func (u *usageError) Error() string { return u.err.Error() }
func (u *usageError) Unwrap() error { return u.err }

func usagef(command, format string, args ...any) error {
	return &usageError{command: command, err: fmt.Errorf(format, args...)}
}

// advised is an error together with what to do about it.
type advised struct {
	error
	advice string
}

func (a *advised) Unwrap() error { return a.error }

// advise adds to err what to do about it; a nil error stays nil.
func advise(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &advised{err, fmt.Sprintf(format, args...)}
}

// complaint is what a person reads of an error: what happened, and what to do.
func complaint(err error) string {
	text := "bucketdb: " + strings.Join(errorLines(err), "\n") + "\n"
	if advice := adviceFor(err); advice != "" {
		text += "  " + oneLine(advice) + "\n"
	}
	return text
}

// errorLines is a line for each error that errors.Join has put into err. Any other newline is part
// of a name, and is escaped.
func errorLines(err error) (lines []string) {
	var joined interface {
		error
		Unwrap() []error
	}
	if errors.As(err, &joined) && errors.Join(joined.Unwrap()...).Error() == joined.Error() {
		if prefix, ok := strings.CutSuffix(err.Error(), joined.Error()); ok {
			for _, part := range joined.Unwrap() {
				lines = append(lines, errorLines(part)...)
			}
			lines[0] = oneLine(prefix) + lines[0]
			return lines
		}
	}
	return []string{oneLine(strings.TrimSpace(plain(err)))}
}

// plain is the error's text. Server and client both name the operation and the
// object; once is enough.
func plain(err error) string {
	text := err.Error()
	var problem *api.Problem
	if !errors.As(err, &problem) {
		return text
	}
	if prefix, _, ok := strings.Cut(text, problem.Message); ok && strings.HasPrefix(problem.Message, prefix) {
		return text[len(prefix):]
	}
	return text
}

// commandHints replace the API's standard hints where those name REST calls.
var commandHints = map[object.Kind]string{
	object.KindNotFound:     "check the bucket and the key; 'bucketdb ls BUCKET' lists the objects",
	object.KindInvalid:      "correct the command; --help describes its arguments",
	object.KindTooLarge:     "make it smaller, or raise the node's limit (--max-object-size for objects)",
	object.KindNotSupported: "check --endpoint, and that the node runs the same release ('bucketdb version')",
	object.KindTimeout:      "the outcome is unknown: check the result before you try again",
}

func adviceFor(err error) string {
	var usage *usageError
	var own *advised
	var problem *api.Problem
	var unknown *net.DNSError
	switch {
	case errors.As(err, &usage):
		return "Try '" + strings.TrimSpace(usage.command) + " --help'."
	case errors.As(err, &own):
		return own.advice
	case errors.As(err, &problem) && object.KindOf(err) == object.KindBucketNotFound:
		return "Create it with 'bucketdb mb NAME', or list the buckets with 'bucketdb ls'."
	case errors.As(err, &problem):
		advice := problem.Hint
		if kind := object.KindOf(err); advice == api.Hint(kind) {
			advice = cmp.Or(commandHints[kind], advice)
		}
		if problem.RequestID != "" && object.KindOf(err) == object.KindInternal {
			advice += " (request " + problem.RequestID + ")"
		}
		return advice
	case errors.As(err, &unknown) && unknown.IsNotFound:
		return "Check the host name in --endpoint (BUCKETDB_ENDPOINT): cannot resolve " + unknown.Name + "."
	case errors.Is(err, errConnectionRefused):
		return "Nothing is listening there: start a node with 'bucketdb server', or name one with --endpoint URL."
	case errors.Is(err, context.Canceled):
		return ""
	}
	if k := object.KindOf(err); errors.As(err, new(*object.Error)) && adviceKinds(k) {
		return api.Hint(k)
	}
	return ""
}

// adviceKinds are those whose advice means something also where it was not a
// server that answered.
func adviceKinds(k object.Kind) bool {
	switch k {
	case object.KindNoSpace, object.KindUnavailable, object.KindOverload, object.KindCorrupt, object.KindTimeout:
		return true
	}
	return false
}

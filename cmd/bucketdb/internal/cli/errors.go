package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"syscall"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// UsageError is a command line that cannot be carried out as it stands.
type UsageError struct {
	Command string // whose help to suggest; main fills in the command that ran
	Err     error
}

func (u *UsageError) Error() string { return u.Err.Error() }
func (u *UsageError) Unwrap() error { return u.Err }

// Usage makes err a UsageError; a nil error stays nil.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return &UsageError{Err: err}
}

// Usagef formats a UsageError.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// advised is an error together with what to do about it.
type advised struct {
	error
	advice string
}

func (a *advised) Unwrap() error { return a.error }

// Advise adds to err what to do about it; a nil error stays nil.
func Advise(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &advised{err, fmt.Sprintf(format, args...)}
}

// Format formats an error for standard error: what happened, and what to do.
func Format(err error) string {
	text := "bucketdb: " + strings.Join(errorLines(err), "\n") + "\n"
	if advice := Advice(err); advice != "" {
		text += "  " + OneLine(advice) + "\n"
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
			lines[0] = OneLine(prefix) + lines[0]
			return lines
		}
	}
	return []string{OneLine(strings.TrimSpace(Message(err)))}
}

// Message is the error's text. Server and client both name the operation and the
// object; once is enough.
func Message(err error) string {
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

// wsaeConnRefused is ECONNREFUSED on Windows.
const wsaeConnRefused = syscall.Errno(10061)

// commandHints replace the API's standard hints where those name REST calls.
var commandHints = map[object.Kind]string{
	object.KindNotFound:     "check the bucket and the key; 'bucketdb ls BUCKET' lists the objects",
	object.KindInvalid:      "correct the command; --help describes its arguments",
	object.KindTooLarge:     "make it smaller, or raise the node's limit (--max-object-size for objects)",
	object.KindNotSupported: "check --endpoint, and that the node runs the same release ('bucketdb version')",
	object.KindTimeout:      "the outcome is unknown: check the result before you try again",
}

var namesCommand = regexp.MustCompile(`['"]bucketdb [a-z]`)

// Advice returns what to do about an error, or "".
func Advice(err error) string {
	var usage *UsageError
	var own *advised
	var problem *api.Problem
	var unknown *net.DNSError
	switch {
	case errors.As(err, &usage):
		return "Try '" + strings.TrimSpace(usage.Command) + " --help'."
	case errors.As(err, &own):
		return own.advice
	case errors.As(err, &problem) && object.KindOf(err) == object.KindBucketNotFound:
		return "Create it with 'bucketdb mb NAME', or list the buckets with 'bucketdb ls'."
	case errors.As(err, &problem):
		advice := problem.Hint
		if kind := object.KindOf(err); advice == api.Hint(kind) {
			advice = cmp.Or(commandHints[kind], advice)
			if (kind == object.KindConflict || kind == object.KindNotFound) && namesCommand.MatchString(problem.Message) {
				return "" // these kinds have many causes, and the message has the right advice
			}
		}
		if problem.RequestID != "" && object.KindOf(err) == object.KindInternal {
			advice += " (request " + problem.RequestID + ")"
		}
		return advice
	case errors.As(err, &unknown) && unknown.IsNotFound:
		return "Check the host name in --endpoint (BUCKETDB_ENDPOINT): cannot resolve " + unknown.Name + "."
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, wsaeConnRefused):
		return "Nothing is listening there: start a node with 'bucketdb server', or name one with --endpoint URL."
	case errors.Is(err, context.Canceled):
		return ""
	}
	switch k := object.KindOf(err); k { // these hints apply also if no server responded
	case object.KindNoSpace, object.KindUnavailable, object.KindOverload, object.KindCorrupt, object.KindTimeout:
		if errors.As(err, new(*object.Error)) {
			return api.Hint(k)
		}
	}
	return ""
}

// AdviseResume adds to the advice about an error that another run resumes the work.
func AdviseResume(err error) error {
	advice := Advice(err)
	if advice != "" {
		advice = strings.TrimSuffix(advice, ".") + ". "
	}
	return Advise(err, "%sRun the same command again to resume.", advice)
}

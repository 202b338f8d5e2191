package s3

import (
	"context"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"log/slog"
	"net/http"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
)

const (
	attrLifecycle = lifecycle.Attribute
	maxLifecycle  = 32 << 10

	enabled = "Enabled"
)

func lifecycleDocument() document {
	return document{attr: attrLifecycle, contentType: typeXML, most: maxLifecycle, absent: codeNoLifecycle, done: http.StatusOK,
		check: func(_ *call, raw []byte) ([]byte, error) { return checkLifecycle(raw) }}
}

func checkLifecycle(raw []byte) ([]byte, error) {
	l, err := parseLifecycle(raw)
	if err == nil { // also inside tags and values, where the rules have no place for unknown elements
		err = decode(raw, "", new(lifecycle.Configuration))
	}
	if err != nil {
		return nil, err
	}
	for i := range l.Rules {
		if l.Rules[i].ID == "" { // clients know a rule by it
			l.Rules[i].ID = rand.Text()
		}
	}
	return xml.Marshal(l)
}

func parseLifecycle(raw []byte) (lifecycle.Configuration, error) {
	l, err := lifecycle.Parse(raw)
	return l, lifecycleError(err)
}

// lifecycleError converts a validation error of package lifecycle to an S3 error.
func lifecycleError(err error) error {
	e, ok := errors.AsType[*lifecycle.Error](err)
	switch {
	case !ok:
		return err
	case e.Element != "":
		return unknownElement(e.Element)
	case e.Argument != "":
		return argument(e.Argument, e.Value, "%s", e.Message)
	}
	return fail(code(e.Code), "%s", e.Message)
}

// Expirer deletes objects, versions and uploads when the lifecycle rules of their buckets make them
// due. A node opened with bucketdb.Config.LifecycleExpiry runs its own and needs no other.
type Expirer struct{ inner *expirer.Expirer }

// NewExpirer makes an Expirer for a server's node, and adds its metrics to the server's.
func NewExpirer(s *server.Server, node *replication.Node, logger *slog.Logger) *Expirer {
	e := expirer.New(node, logger)
	s.Metrics().MustRegister(e.Metrics()...)
	return &Expirer{e}
}

// Run works until ctx ends.
func (e *Expirer) Run(ctx context.Context) { e.inner.Run(ctx) }

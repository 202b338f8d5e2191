package policy

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

var (
	// arnHead matches an ARN up to its service, which it captures.
	arnHead = regexp.MustCompile(`^arn:(?:[a-z-]+|\*):([a-z0-9-]+):`)
	// actionHead captures an action's service.
	actionHead = regexp.MustCompile(`^([a-z0-9-]+):`)
)

// PackSession returns the short form of a client's session policy, which ParseSession reads in every
// release. It leaves out what no request here can match: the actions and resources of other services,
// such as KMS. KindInvalid: it is no policy, or the rest says what is not understood here.
func PackSession(raw []byte) (string, error) {
	list, err := statementsOf(raw)
	if err != nil {
		return "", err
	}
	var kept []string
	for i, written := range list {
		packed, err := packStatement(written)
		if err != nil {
			return "", invalid("statement %d: %w", i+1, err)
		}
		if packed != "" {
			kept = append(kept, packed)
		}
	}
	if kept == nil {
		kept = []string{`{"Effect":"Deny","Action":"*","Resource":"*"}`}
	}
	return `{"Statement":[` + strings.Join(kept, ",") + `]}`, nil
}

// packedStatement is a writtenStatement that is encoded without its empty elements.
type packedStatement struct {
	Sid                   string `json:",omitzero"`
	Effect                string
	Principal             json.RawMessage             `json:",omitzero"`
	NotPrincipal          json.RawMessage             `json:",omitzero"`
	Action, NotAction     texts                       `json:",omitzero"`
	Resource, NotResource texts                       `json:",omitzero"`
	Condition             map[string]map[string]texts `json:",omitzero"`
}

// packStatement returns "" for a statement that applies to no request.
func packStatement(raw []byte) (string, error) {
	var w writtenStatement
	s, err := w.read(raw)
	if err != nil {
		return "", err
	}
	// Leaving out a misspelled action of S3 is safe only where that takes rights away. So it is with
	// those of STS, which is served here but does not consult policies.
	narrows := s.allow != s.actions.except
	s.actions.any = slices.DeleteFunc(s.actions.any, func(pattern string) bool {
		service := actionHead.FindStringSubmatch(strings.ToLower(pattern))
		return service != nil && !matchesAction(pattern) && (narrows || service[1] != "s3" && service[1] != "sts")
	})
	var resources []string
	for _, arn := range s.resources.any {
		switch head := arnHead.FindStringSubmatch(arn); {
		case head == nil:
			resources = append(resources, arn)
		case head[1] == "s3": // a cluster is in every partition
			resources = append(resources, "arn:aws:s3:"+arn[len(head[0]):])
		}
	}
	s.resources.any = resources
	w.Action, w.NotAction = s.actions.written()
	w.Resource, w.NotResource = s.resources.written()
	if w.Principal == nil && (w.Action == nil && w.NotAction == nil || w.Resource == nil && w.NotResource == nil) {
		return "", nil
	}
	var packed bytes.Buffer
	e := json.NewEncoder(&packed)
	e.SetEscapeHTML(false)
	if err := e.Encode(packedStatement(w)); err != nil {
		return "", err
	}
	_, err = parseStatement(packed.Bytes(), (*statement).readSessionScope)
	return strings.TrimSpace(packed.String()), err
}

// written returns the patterns as an element and its negation. Both are nil if nothing fits them.
func (p patterns) written() (those, except texts) {
	switch {
	case len(p.any) == 0 && p.except:
		return texts{"*"}, nil
	case len(p.any) == 0:
		return nil, nil
	case p.except:
		return nil, p.any
	}
	return p.any, nil
}

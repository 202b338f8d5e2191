// Package permissions reports what a caller may do, so that the dashboard offers nothing that must fail.
//
// The report is a prediction, and admits nothing: each request is still authorized when it arrives.
// TestPermissionsPredictResponses compares the two.
package permissions

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what this route uses of the node.
type Node interface {
	Bucket(ctx context.Context, name string) (replication.Bucket, error)
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	CheckSettings(ctx context.Context, bucket string, s replication.PlannedSettings) error
	EachBucket(ctx context.Context, visit func(replication.Bucket)) error
	IsReadOnly(root object.InodeID) bool
	List(ctx context.Context, bucket string, o replication.ListOptions) (replication.ListPage, error)
	LocalControl() *control.State
	UsersNow(ctx context.Context) (*control.Users, error)
}

// Service serves the route. Its fields must be set before the first request.
type Service struct {
	Node         Node
	IO           *rest.IO
	Guard        *guard.Guard
	HasLifecycle bool // the server takes lifecycle rules
}

// Register declares the route.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/permissions", rest.Counted, rest.AnyUser, s.report)
}

// report is the response to GET /permissions. The OpenAPI document explains each action.
type report struct {
	Actions actions        `json:"actions"`
	Buckets []bucketReport `json:"buckets"`
	Storage []string       `json:"storage,omitzero"`
}

type bucketReport struct {
	Name     api.Name `json:"name"`
	Actions  actions  `json:"actions"`
	ReadOnly bool     `json:"read_only,omitempty"`
	Public   bool     `json:"public,omitempty"`
	// PublicACLs is nil if the caller may not know.
	PublicACLs *bool `json:"public_acls,omitempty"`
}

// actions are the names of what the caller may do.
type actions []string

func (a *actions) addIf(allowed bool, name string) {
	if allowed {
		*a = append(*a, name)
	}
}

// caller is the sender of one request.
type caller struct {
	who     auth.Identity
	users   *control.Users
	isAdmin bool
}

// report is GET /permissions.
func (s *Service) report(c *gin.Context) error {
	q := c.Request.URL.Query()
	if q.Has("key") && !q.Has("bucket") || len(q.Get("key")) > object.MaxPath {
		return object.Errorf(object.KindInvalid, "key needs a bucket, and has up to %d bytes", object.MaxPath)
	}
	me, err := s.callerOf(c)
	if err != nil {
		return err
	}
	out := report{Actions: actions{}}
	mayCreate, err := s.mayCreateBucket(c, me)
	if err != nil {
		return err
	}
	out.Actions.addIf(mayCreate, "create-bucket")
	out.Actions.addIf(me.isAdmin && me.who.Session == nil, "create-key")
	out.Storage, err = s.possibleSchemes(c.Request.Context(), q.Get("storage"))
	if err != nil {
		return err
	}
	if q.Has("bucket") {
		out.Buckets, err = s.reportOne(c, me, q)
	} else {
		out.Buckets, err = s.reportAll(c, me)
	}
	if err != nil {
		return err
	}
	c.Writer.Header()["Cache-Control"] = []string{"no-store"}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// maxSchemes bounds the storage schemes in one request.
const maxSchemes = 16

// possibleSchemes returns those of a comma-separated list of storage schemes for which the cluster has enough nodes.
func (s *Service) possibleSchemes(ctx context.Context, list string) ([]string, error) {
	if list == "" {
		return nil, nil
	}
	texts := strings.Split(list, ",")
	if len(texts) > maxSchemes {
		return nil, object.Errorf(object.KindInvalid, "storage lists up to %d schemes", maxSchemes)
	}
	possible := []string{}
	for _, text := range texts {
		scheme, err := object.ParseScheme(text)
		if err != nil {
			return nil, err
		}
		// Other errors pass with time. The bucket need not exist.
		if err := s.Node.CheckSettings(ctx, "any", replication.PlannedSettings{Scheme: &scheme}); !object.IsKind(err, object.KindInvalid) {
			possible = append(possible, text)
		}
	}
	return possible, nil
}

// callerOf treats a client that needs no credentials as root.
func (s *Service) callerOf(c *gin.Context) (me caller, err error) {
	me.who = rest.Caller(c)
	if !s.Guard.Required(c) {
		me.who = auth.Identity{User: control.RootUser, Root: true}
	}
	if me.users, err = s.Node.UsersNow(c.Request.Context()); err != nil {
		return me, err
	}
	me.isAdmin, err = s.Guard.Everywhere(c, auth.Own)
	return me, err
}

// reportAll describes the buckets that the caller may read.
func (s *Service) reportAll(c *gin.Context, me caller) ([]bucketReport, error) {
	list, ctx := []bucketReport{}, c.Request.Context()
	add := func(b replication.Bucket) error {
		if readable, err := s.Guard.Readable(c, []replication.Bucket{b}); len(readable) == 0 {
			return err
		}
		outlook, err := s.Guard.Authority.OutlookIn(c.Request, me.who, me.users, b)
		if err == nil {
			list = append(list, s.describe(ctx, me, outlook, b, ""))
		}
		return err
	}
	var failed error
	err := s.Node.EachBucket(ctx, func(b replication.Bucket) {
		if failed == nil {
			failed = add(b)
		}
	})
	return list, cmp.Or(err, failed)
}

// reportOne describes the bucket that the query names, with the actions that cost too much to report for
// all. One in which the caller may do nothing is omitted, as if it did not exist.
func (s *Service) reportOne(c *gin.Context, me caller, q url.Values) ([]bucketReport, error) {
	none, ctx := []bucketReport{}, c.Request.Context()
	b, err := s.Node.Bucket(ctx, q.Get("bucket"))
	if object.IsKind(err, object.KindBucketNotFound) {
		return none, nil
	}
	if err != nil {
		return nil, err
	}
	outlook, err := s.Guard.Authority.OutlookIn(c.Request, me.who, me.users, b)
	if err != nil {
		return nil, err
	}
	one := s.describe(ctx, me, outlook, b, q.Get("key"))
	if len(one.Actions) == 0 {
		return none, nil
	}
	one.Actions.addIf(slices.Contains(one.Actions, "move") && s.Guard.PermitDirRename(c, b.Name) == nil, "move-folder")
	one.Actions.addIf(!q.Has("key") && s.maySwitchEncryption(ctx, outlook, b), "set-encryption")
	if key := q.Get("key"); q.Has("key") && isFolder(key) {
		s.describeFolder(c, outlook, &one.Actions, b.Name, key)
	}
	return []bucketReport{one}, nil
}

// mayCreateBucket reports whether the caller's session policies and its limit on buckets allow another.
func (s *Service) mayCreateBucket(c *gin.Context, me caller) (bool, error) {
	if me.who.Root {
		return true, nil
	}
	most := auth.LimitsOf(me.users, me.who)[control.LimitBuckets]
	if most == 0 || !s.Guard.Authority.MayNameNewBucket(c.Request, me.who) {
		return false, nil
	}
	if most == control.Unlimited {
		return true, nil
	}
	all, err := s.Node.Buckets(c.Request.Context())
	counted := slices.DeleteFunc(all, func(b replication.Bucket) bool { return b.Owner != me.who.User && b.Creator != me.who.User })
	return int64(len(counted)) < most, err
}

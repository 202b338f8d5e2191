// Package auth authenticates and authorizes the requests of every API, using the users, access keys
// and grants in the control group. See DESIGN.md.
//
// A program that runs package server needs only EnsureRoot, OpenCertificate and NewRates. The rest
// is an implementation detail of BucketDB.
package auth

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Key is an access key and whose it is.
type Key struct {
	ID, Secret, User string
	Session          *Session // of temporary credentials, whose ID is the session token
}

// Identity is who sent a request, once that is proved. The zero value is nobody, who may do nothing.
type Identity struct {
	User, AccessKey string
	Root            bool     // may do everything
	Session         *Session // nil: the access key is permanent
}

// Identity is who has proved to have the key's secret.
func (k Key) Identity() Identity {
	who := Identity{User: k.User, AccessKey: k.ID, Session: k.Session}
	if k.Session != nil {
		who.AccessKey = k.Session.AccessKey
	}
	who.Root = k.User == control.RootUser && who.limits() == nil
	return who
}

// Action is what somebody wants to do with a bucket. Each includes those before it.
type Action uint8

// The actions, with the numbers of the roles that allow them.
const (
	Read  = Action(control.RoleRead)  // read and list objects
	Write = Action(control.RoleWrite) // change them
	Own   = Action(control.RoleOwner) // change the bucket itself, and delete it
)

// String is the role that allows it.
func (a Action) String() string { return control.Role(a).String() }

// Everything, in the place of a bucket's name, is all of them and the cluster: what is
// not of one bucket alone asks for a grant of it.
const Everything = ""

// Authority knows keys, grants and policies. It is safe for concurrent use.
type Authority struct {
	node     *replication.Node
	logins   *logins
	buckets  *buckets
	sessions cache.LRU[string, *Session] // by token

	signingKeys *sigv4.KeyCache
}

// now returns the trusted time.
func (a *Authority) now() time.Time { return a.node.Now() }

// New makes the authority of a node.
func New(node *replication.Node) *Authority {
	return &Authority{node: node, logins: newLogins(), buckets: newBuckets(), sessions: cache.NewLRU[string, *Session](maxOpened),
		signingKeys: sigv4.NewKeyCache()}
}

// Key finds an access key. KindPermission: there is none. One that was made a moment ago is found
// through every node; one that was removed is gone everywhere after some seconds (DESIGN.md).
// A session token is an access key too, and is refused with KindUnauthenticated.
func (a *Authority) Key(ctx context.Context, id string) (Key, error) {
	if api.IsSessionToken(id) {
		return a.session(ctx, id)
	}
	u, err := a.node.Users(ctx)
	if err != nil {
		return Key{}, err
	}
	k, owner, found := u.Key(id)
	if !found {
		if u, err = a.node.UsersNow(ctx); err != nil {
			return Key{}, err
		}
		k, owner, found = u.Key(id)
	}
	if !found && u.Unconfirmed { // another node may know it
		return Key{}, object.Errorf(object.KindUnavailable, "this node does not know the access key, and cannot reach the control group: try again")
	}
	if !found {
		return Key{}, object.Errorf(object.KindPermission, "there is no such access key")
	}
	return Key{ID: k.ID, Secret: k.Secret, User: owner.Name}, nil
}

// Allow returns nil if somebody's role lets them do something with a bucket, or with Everything; policies are not asked. KindPermission:
// they may not, or there is no such bucket; nobody learns which.
func (a *Authority) Allow(ctx context.Context, who Identity, what Action, bucket string) error {
	if who.Root {
		return nil
	}
	if allowed, err := a.allowed(ctx, who, what, bucket); err != nil || allowed {
		return err
	}
	s, err := a.standing(ctx, who, bucket, true) // the cache may lack a grant that was given a moment ago
	if err == nil && s.role < control.Role(what) {
		return s.confirm(refused(who, what, bucket))
	}
	return err
}

func refused(who Identity, what Action, bucket string) error {
	if bucket == Everything {
		return object.Errorf(object.KindPermission, "this requires the %s role on all buckets, which user %q does not have", control.Role(what), who.User)
	}
	return object.Errorf(object.KindPermission, "user %q may not do this in bucket %s: it requires the %s role", who.User, bucket, control.Role(what))
}

// Everywhere reports whether somebody is known to have a role in all buckets. One that was given a moment ago may be missing: Allow finds it.
func (a *Authority) Everywhere(ctx context.Context, who Identity, what Action) (bool, error) {
	if who.Root {
		return true, nil
	}
	if who.limits() != nil { // each bucket must be checked against them
		return false, nil
	}
	return a.allowed(ctx, who, what, Everything)
}

// Somewhere reports whether somebody is known to have been given a role in a bucket that is there. Owners of buckets may have none.
func (a *Authority) Somewhere(ctx context.Context, who Identity) (bool, error) {
	users, err := a.node.Users(ctx)
	if err != nil || who.Root {
		return who.Root, err
	}
	u, err := userOf(users, who)
	if u == nil {
		return false, err
	}
	for _, g := range u.Grants {
		if _, err := a.node.GetAttr(replication.WithoutRecall(ctx), g.Bucket); !object.IsKind(err, object.KindStale) { // else it was deleted: the grant stays
			return err == nil, err
		}
	}
	return false, nil
}

// AllowIn is Allow in a bucket that was just read, for a listing of buckets.
func (a *Authority) AllowIn(ctx context.Context, who Identity, what Action, b replication.Bucket) (bool, error) {
	if who.Root {
		return true, nil
	}
	users, err := a.node.Users(ctx)
	if err != nil {
		return false, err
	}
	u, err := userOf(users, who)
	return u != nil && a.roleIn(users, u, b) >= control.Role(what) && who.limits().Show(who.User, b.Name), err
}

// roleIn is what a user may do in a bucket: its owner everything, others what was granted. In the target
// of a mirror, a guest has only what was granted during this standby. Nor does a federated owner count
// there, since both sites may have its provider.
func (a *Authority) roleIn(users *control.Users, u *control.User, b replication.Bucket) control.Role {
	switch {
	case users.Standby != 0 && (u.Guest || strings.Contains(u.Name, ":")) && a.node.IsReadOnly(b.Root):
		return max(u.Role(object.RootInode), u.Role(b.Root))
	case b.Owner == u.Name:
		return control.RoleOwner
	case u.Guest && slices.Contains(users.Released, b.Root):
		return max(u.Role(object.RootInode), u.StoredRole(b.Root))
	}
	return max(u.StoredRole(object.RootInode), u.StoredRole(b.Root))
}

// allowed decides by the cached role alone.
func (a *Authority) allowed(ctx context.Context, who Identity, what Action, bucket string) (bool, error) {
	s, err := a.standing(ctx, who, bucket, false)
	return err == nil && s.role >= control.Role(what), err
}

// standing is what somebody is in a bucket, and what its owner ruled.
type standing struct {
	who    Identity
	role   control.Role
	bucket *knownBucket // nil: there is none, or Everything was asked for
	// unconfirmed means that this node may have missed a grant, and cannot find out.
	unconfirmed bool
	guest       bool // see control.User
	// standby is not 0 if the bucket is a target at a site that stands by. Its policy and its ACL then
	// admit only if they were set during that standby, and its objects' ACLs never do.
	standby uint64
	users   *control.Users
}

// confirm returns the result of a decision. A client takes a refusal as final, so one that rests on
// unconfirmed grants becomes KindUnavailable, and the client tries another node.
func (s *standing) confirm(result error) error {
	if s.unconfirmed && object.IsKind(result, object.KindPermission) {
		return object.Errorf(object.KindUnavailable, "this node knows of no permission for this, and cannot reach the control group: try again")
	}
	if s.guest && object.IsKind(result, object.KindPermission) {
		return object.Errorf(object.KindPermission, "%w; while this site stands by, the access that travels between the sites holds only in the buckets that it still serves", result)
	}
	return result
}

// standing is for a decision by role alone, so it refuses a caller who has a session policy.
func (a *Authority) standing(ctx context.Context, who Identity, bucket string, now bool) (standing, error) {
	if who.limits() != nil {
		return standing{}, object.Errorf(object.KindPermission, "this is not an S3 action, so a session policy cannot allow it: use credentials without one")
	}
	return a.standingAt(ctx, who, bucket, 0, now)
}

// standingAt is standing for a caller that checks session policies. root is the bucket's, or 0.
func (a *Authority) standingAt(ctx context.Context, who Identity, bucket string, root object.InodeID, now bool) (s standing, err error) {
	s.who = who
	ask := a.node.Users
	if now {
		ask = a.node.UsersNow
	}
	users, err := ask(ctx)
	if err != nil {
		return s, err
	}
	s.users = users
	s.unconfirmed = now && users.Unconfirmed || who.User == "" && a.node.Serving() != nil
	u, err := userOf(users, who)
	if err != nil {
		return s, err
	}
	if bucket != Everything {
		if s.bucket, err = a.bucketAt(ctx, bucket, root, now); err != nil {
			return s, err
		}
	}
	if s.bucket != nil && (s.bucket.part != a.partOf(users, bucket) || s.bucket.generation < addedAt(users, u)) {
		if s.bucket, err = a.bucketAt(ctx, bucket, root, true); err != nil {
			return s, err
		}
	}
	if s.bucket != nil && users.Standby != 0 && a.node.IsReadOnly(s.bucket.Root) {
		s.standby = users.Standby
	}
	switch s.guest = u != nil && u.Guest; {
	case who.Root:
		s.role = control.RoleOwner
	case u == nil:
	case s.bucket == nil:
		s.role = u.Role(object.RootInode)
	default:
		s.role = a.roleIn(users, u, s.bucket.Bucket)
	}
	return s, nil
}

// Permit is nil if somebody may do one thing with a bucket, or with an object in it: their role allows what, or the bucket's
// policy allows it, and does not deny it. KindPermission: they may not, or there is no such bucket.
func (a *Authority) Permit(ctx context.Context, who Identity, what Action, r policy.Request) error {
	refused, err := a.PermitEach(ctx, who, what, r, []string{r.Key})
	if err != nil {
		return err
	}
	return refused[0]
}

// PermitEach is Permit for several objects of one bucket, with an error for each, or nil.
func (a *Authority) PermitEach(ctx context.Context, who Identity, what Action, r policy.Request, keys []string) ([]error, error) {
	return a.PermitVersions(ctx, who, what, r, keys, nil)
}

// PermitVersions is PermitEach with a version ID, or "", for each key. Where there is one, the action
// is that on a version: s3:DeleteObjectVersion in place of s3:DeleteObject.
func (a *Authority) PermitVersions(ctx context.Context, who Identity, what Action, r policy.Request, keys, versions []string) ([]error, error) {
	return a.PermitAll(ctx, who, what, r, len(keys), func(i int, one *policy.Request) {
		if one.Key = keys[i]; versions != nil && versions[i] != "" {
			one.Version, one.Action = versions[i], strings.Replace(r.Action, "Object", "ObjectVersion", 1)
		}
	})
}

// PermitAll is Permit for count requests in one bucket, each of which fill makes from a copy of r.
func (a *Authority) PermitAll(ctx context.Context, who Identity, what Action, r policy.Request, count int, fill func(i int, one *policy.Request)) ([]error, error) {
	r.User, r.Now = who.User, a.now
	if r.REST && r.HTTP != nil && r.Version == "" && strings.Contains(r.Action, "ObjectVersion") {
		r.Version = r.HTTP.URL.Query().Get("version")
	}
	refused := make([]error, count)
	for _, now := range []bool{false, true} { // what is remembered may lack what was granted a moment ago
		s, err := a.standingAt(ctx, who, r.Bucket, 0, now)
		if err != nil {
			return nil, err
		}
		good := true
		for i := range count {
			if now && refused[i] == nil {
				continue
			}
			one := r
			fill(i, &one)
			refused[i] = s.confirm(a.judgeObject(ctx, &s, what, &one))
			if s.unconfirmed && refused[i] != nil {
				return nil, refused[i]
			}
			good = good && refused[i] == nil
		}
		if good && count > 0 && who.User == "" && s.bucket != nil {
			s.bucket.public.Store(true) // perhaps by an object's access list
		}
		if good || who.User == "" { // strangers cause no questions: a new policy lets them in within 5 s
			break
		}
	}
	return refused, nil
}

// checkLength refuses a key that would take long to match against a policy. Only a mount creates keys
// beyond object.MaxKey, so a caller without a role may name one only if it exists.
func (a *Authority) checkLength(ctx context.Context, s *standing, r *policy.Request) error {
	if len(r.Key) <= object.MaxKey || len(r.Key) <= object.MaxPath && s.role >= control.Role(Read) {
		return nil
	}
	if len(r.Key) <= object.MaxPath && s.bucket != nil {
		if _, err := a.node.StatVersion(ctx, r.Bucket, r.Key, r.Version); !object.IsKind(err, object.KindNotFound) {
			return nil
		}
	}
	return object.Errorf(object.KindNameTooLong, "the key has %d bytes; up to %d are allowed", len(r.Key), object.MaxKey)
}

// judgeObject is judge with the object's tags, which are read only if a condition needs them. If they
// cannot be read, that is the error: the condition might have denied the request.
func (a *Authority) judgeObject(ctx context.Context, s *standing, what Action, r *policy.Request) error {
	if err := a.checkLength(ctx, s, r); err != nil {
		return err
	}
	if s.bucket == nil || s.bucket.rules == nil && s.who.limits() == nil || r.Key == "" {
		r.Tags = nil
		return s.judge(what, r)
	}
	read := r.Tags
	if read == nil {
		read = func() ([]byte, error) {
			obj, err := a.node.StatVersion(ctx, r.Bucket, r.Key, r.Version)
			if err != nil {
				return nil, err
			}
			return obj.Inode.Xattrs[object.XattrTags], nil
		}
	}
	var failed error
	r.Tags = sync.OnceValues(func() ([]byte, error) {
		tags, err := read()
		if err != nil && !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindNotSupported) { // a delete marker
			failed = err
		}
		return tags, err
	})
	refused := s.judge(what, r)
	return cmp.Or(failed, refused)
}

// DeniesSome reports whether a bucket's policy denies something on some of its objects and not on all.
func (a *Authority) DeniesSome(ctx context.Context, bucket string) (bool, error) {
	b, err := a.bucket(ctx, bucket, false)
	return b != nil && b.rules.DeniesSome(), err
}

// judge is nil if the request is allowed.
func (s *standing) judge(what Action, r *policy.Request) error {
	if s.who.limits() != nil && (r.Action != "" || what > Read) { // a read without an action is authorized by its handler
		if err := s.who.CheckLimits(*r); err != nil {
			return err
		}
	}
	granted := s.role >= control.Role(what)
	decision := policy.Silent
	if s.bucket != nil && !(s.role == control.RoleOwner && policy.IsAboutPolicy(r.Action)) { // or an owner could lock everybody out for ever
		decision = s.bucket.rules.Decide(r)
		if decision == policy.Allowed && !granted && !s.users.MayBePublic(s.bucket.Owner) {
			decision = s.bucket.named.Decide(r)
		}
		if decision == policy.Allowed && !s.holds(s.bucket.policyGranted) {
			decision = policy.Silent
		}
	}
	switch {
	case decision == policy.Denied && granted:
		return object.Errorf(object.KindPermission, "the policy of bucket %s denies this to user %q", r.Bucket, s.who.User)
	case decision != policy.Denied && granted, decision == policy.Allowed && s.letIn(what, r):
		return nil
	case decision == policy.Silent && s.onList(r) && s.letIn(what, r):
		return nil
	case s.who.User == "":
		return object.Errorf(object.KindPermission, "the request has no credentials, and no policy allows anonymous access")
	}
	return refused(s.who, what, r.Bucket)
}

// holds reports whether a setting of the bucket admits anyone, given the standby during which it was set.
func (s *standing) holds(granted uint64) bool { return s.standby == 0 || s.standby == granted }

// onList reports whether an access list allows it: the bucket's, or the object's.
func (s *standing) onList(r *policy.Request) bool {
	b := s.bucket
	if b == nil || !b.listed {
		return false
	}
	single := b.single || r.Alias != "" || !s.users.MayBePublic(b.Owner)
	return s.holds(b.listGranted) && b.list.Allows(r, false, single) ||
		s.standby == 0 && r.List != nil && policy.OnObjects(r.Action) && policy.KeptList(r.List(), b.Root.String()).Allows(r, true, single)
}

// letIn reports whether what a policy allows counts. Who is not known never changes a bucket itself, whatever its policy says.
func (s *standing) letIn(what Action, r *policy.Request) bool {
	return !r.DenyOnly && (s.who.User != "" || what < Own && !s.bucket.closed)
}

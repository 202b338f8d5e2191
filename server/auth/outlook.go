package auth

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
)

// Outlook predicts how REST would authorize one caller's requests in one bucket. It is for showing a
// person what is possible, and never admits a request.
type Outlook struct {
	authority *Authority
	standing  standing
	http      *http.Request // the source of the conditions about the connection
}

// OutlookIn returns a caller's outlook in a bucket, by users and a bucket that were just read.
func (a *Authority) OutlookIn(r *http.Request, who Identity, users *control.Users, b replication.Bucket) (*Outlook, error) {
	u, err := userOf(users, who)
	if err != nil {
		return nil, err
	}
	s := standing{who: who, users: users, bucket: newKnown(b, a.now())}
	if users.Standby != 0 && a.node.IsReadOnly(b.Root) {
		s.standby = users.Standby
	}
	if who.Root {
		s.role = control.RoleOwner
	} else if u != nil {
		s.role = a.roleIn(users, u, b)
	}
	return &Outlook{authority: a, standing: s, http: r}, nil
}

func (o *Outlook) request(action, key string) *policy.Request {
	return &policy.Request{Action: action, Bucket: o.standing.bucket.Name, Key: key, User: o.standing.who.User, Now: o.authority.now,
		HTTP: o.http, REST: true, DenyOnly: action != "s3:GetObject"} // which is the only one here that a policy's Allow admits
}

// May reports whether the caller may take an S3 action on one object, or with the key "" on the bucket.
func (o *Outlook) May(ctx context.Context, what Action, action, key string) bool {
	return o.authority.judgeObject(ctx, &o.standing, what, o.request(action, key)) == nil
}

// MayBelow reports whether the caller may take an S3 action on some key that begins with a prefix.
func (o *Outlook) MayBelow(what Action, action, prefix string) bool {
	return o.MayAt(what, action, prefix, policy.AnyDepth)
}

// MayAt is MayBelow for the keys of one depth.
func (o *Outlook) MayAt(what Action, action, prefix string, d policy.Depth) bool {
	s, r := &o.standing, o.request(action, prefix)
	if s.role < control.Role(what) { // only a policy or an ACL can admit it, so try an ordinary key
		return s.judge(what, o.request(action, prefix+"x")) == nil
	}
	return !s.bucket.rules.DeniesAllAt(r, d) && s.who.limits().MayAllowAt(r, d)
}

// VariesByKey reports whether the caller may be allowed to read some objects and not others.
func (o *Outlook) VariesByKey() bool {
	return !o.HasRole() || o.standing.who.limits() != nil || o.standing.bucket.rules.DeniesSome()
}

// HasRole reports whether the caller has any role in the bucket.
func (o *Outlook) HasRole() bool { return o.standing.role != control.RoleNone }

// MayPublish reports whether the limits let the caller make something in the bucket public.
func (o *Outlook) MayPublish() bool {
	return checkPublic(o.standing.users, o.standing.who, o.standing.bucket.Owner) == nil
}

// IsPublic reports whether the bucket's policy or ACL opens something to everyone. A policy or ACL
// that the owner's limits, a public access block or a standby keeps from admitting anyone does not
// count, and neither do the ACLs of objects.
func (o *Outlook) IsPublic() bool {
	s, b := &o.standing, o.standing.bucket
	byPolicy := !b.closed && b.rules.AllowsEveryone() && s.holds(b.policyGranted)
	byList := b.listed && !b.single && b.list.Public() && s.holds(b.listGranted)
	return (byPolicy || byList) && s.users.MayBePublic(b.Owner)
}

// AdmitsPublicObjects reports whether an object's own ACL can open it to everyone. The ownership
// setting, a public access block and the owner's limits can each rule that out.
func (o *Outlook) AdmitsPublicObjects() bool {
	b := o.standing.bucket
	return b.listed && !b.single && o.standing.users.MayBePublic(b.Owner)
}

// MayNameNewBucket reports whether the caller's session policies, if any, may allow it to create a
// bucket of some name.
func (a *Authority) MayNameNewBucket(r *http.Request, who Identity) bool {
	return who.limits().MayAllowInSomeBucket(&policy.Request{Action: "s3:CreateBucket", User: who.User, Now: a.now, HTTP: r, REST: true})
}

package s3

import (
	"encoding/json"
	"encoding/xml"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// metadataCall is a call on ACLs, tags, Object Lock or encryption settings.
type metadataCall struct{ *call }

const (
	headerACL   = "X-Amz-Acl"
	headerGrant = "X-Amz-Grant-"
	fullControl = "FULL_CONTROL"

	maxACL    = 64 << 10 // bytes of a document
	maxGrants = 100
)

type grantee struct {
	NS          string `xml:"xmlns:xsi,attr"`
	Type        string `xml:"xsi:type,attr"`
	ID          string `xml:",omitempty"`
	DisplayName string `xml:",omitempty"`
	URI         string `xml:",omitempty"`
}

type grant struct {
	Grantee    grantee
	Permission string
}

// getACL tells who may do what by the access list; of users and policies it says nothing.
func (x metadataCall) getACL() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	kept := b.Xattrs[policy.ListAttribute]
	if x.key != "" {
		n, err := x.look()
		if err != nil {
			return err
		}
		kept = n.Xattrs[policy.ListAttribute]
	}
	id := ownerID(b)
	grants := []policy.Grant{{To: id, Permission: fullControl}}
	if l := policy.KeptList(kept, b.Root.String()); l != nil && policy.HasLists(b.Xattrs[policy.OwnershipAttribute]) {
		grants = l.Grants
	}
	list := make([]grant, len(grants))
	for i, g := range grants {
		list[i] = grant{grantee{NS: "http://www.w3.org/2001/XMLSchema-instance", Type: "CanonicalUser", ID: g.To, DisplayName: g.To}, g.Permission}
		if isGroup(g.To) {
			list[i].Grantee = grantee{NS: list[i].Grantee.NS, Type: "Group", URI: g.To}
		}
	}
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ AccessControlPolicy"`
		Owner   owner
		Grants  []grant `xml:"AccessControlList>Grant"`
	}{Owner: owner{id, id}, Grants: list})
}

func isGroup(to string) bool { return to == policy.Everybody || to == policy.KnownUsers }

// putACL replaces the access list of a bucket or an object.
func (x metadataCall) putACL() error {
	raw, err := x.text(maxACL)
	if err != nil {
		return err
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	on, err := x.subject()
	if err != nil {
		return err
	}
	h := x.Request.Header
	var grants []policy.Grant
	switch {
	case len(raw) == 0 && !asksForList(h):
		return fail("MissingSecurityHeader", "Your request was missing a required header.")
	case len(raw) > 0 && asksForList(h):
		return fail("UnexpectedContent", "This request does not support content.")
	case len(raw) > 0:
		grants, err = x.writtenGrants(raw, ownerID(b))
	default:
		grants, err = x.headerGrants(ownerID(b))
	}
	if err != nil {
		return err
	}
	kept, err := x.keepList(b, grants)
	if err != nil {
		return err
	}
	if err := x.setAttribute(on, policy.ListAttribute, kept); err != nil {
		return err
	}
	x.g.authority().Forget(x.bucket)
	return x.empty(http.StatusOK)
}

// asksForList reports whether headers say who may do what.
func asksForList(h http.Header) bool {
	for name := range h {
		if name == headerACL || strings.HasPrefix(name, headerGrant) {
			return true
		}
	}
	return false
}

// opens reports whether headers may let others in than the owner. Many clients say "private" with each object.
func opens(h http.Header) bool {
	for name, values := range h {
		if name == headerACL && !slices.Contains(ownersACLs(), values[0]) || strings.HasPrefix(name, headerGrant) {
			return true
		}
	}
	return false
}

// ownersACLs are the canned lists by which the bucket's owner may do everything, and nobody else anything: objects are the bucket owner's.
func ownersACLs() []string {
	return []string{"private", "bucket-owner-read", "bucket-owner-full-control"}
}

// newObjectList is the access list that the headers want for an object to be; nil: none.
// A user who lets others in has to own the bucket.
func (x *call) newObjectList() ([]byte, error) {
	if !opens(x.Request.Header) {
		return nil, nil
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return nil, err
	}
	grants, err := x.headerGrants(ownerID(b))
	if err != nil {
		return nil, err
	}
	kept, err := x.keepList(b, grants)
	if err != nil || kept == nil {
		return nil, err
	}
	if strings.HasSuffix(x.key, "/") {
		return nil, fail(codeNotImplemented, "a directory has no ACL: set the ACLs of the objects in it")
	}
	needs := auth.Own
	if x.who.User == "" { // as at Amazon, where an anonymous upload belongs to its sender
		needs = auth.Write
	}
	return kept, x.permit(needs, "s3:PutObjectAcl", x.bucket, x.key)
}

// isPrivate reports whether grants say only that the owner may do everything.
func isPrivate(grants []policy.Grant, owner string) bool {
	return slices.Equal(grants, []policy.Grant{{To: owner, Permission: fullControl}})
}

// keepList is a list as the attribute has it; nil: it says no more than that the owner may do everything.
func (x *call) keepList(b replication.Bucket, grants []policy.Grant) ([]byte, error) {
	if isPrivate(grants, ownerID(b)) {
		return nil, nil
	}
	l := &policy.List{Bucket: b.Root.String(), Grants: grants}
	switch {
	case !policy.HasLists(b.Xattrs[policy.OwnershipAttribute]):
		return nil, fail(codeACLNotSupported, "")
	case l.Public() && policy.KeptBlock(b.Xattrs[policy.BlockAttribute]).BlockPublicAcls:
		return nil, fail(codeAccessDenied, "the ACL is public, which the bucket's public access block forbids: change that first")
	}
	if err := x.allowList(b.Owner, l); err != nil {
		return nil, err
	}
	raw, err := json.Marshal(l)
	if err != nil {
		return nil, object.Errorf(object.KindInternal, "ACL: %w", err)
	}
	return raw, nil
}

// allowList refuses a public list if the limits of the caller or of the bucket's owner forbid it.
func (x *call) allowList(owner string, l *policy.List) error {
	if !l.Public() {
		return nil
	}
	return withCause(x.g.authority().AllowPublic(x.ctx, x.who, owner))
}

// headerGrants reads x-amz-acl, which has a name for a whole list, or x-amz-grant-*. Groups come first, and then users by name.
func (x *call) headerGrants(owner string) (grants []policy.Grant, err error) {
	canned := x.header(headerACL)
	for name, values := range x.Request.Header {
		what, ok := strings.CutPrefix(name, headerGrant)
		if !ok {
			continue
		}
		if canned != "" {
			return nil, fail(codeInvalidRequest, "Specifying both Canned ACLs and Header Grants is not allowed.")
		}
		permission := strings.ToUpper(strings.ReplaceAll(what, "-", "_"))
		if !slices.Contains(policy.Permissions(), permission) {
			return nil, argument(strings.ToLower(name), values[0], "There is no such permission.")
		}
		for who := range strings.SplitSeq(strings.Join(values, ","), ",") {
			kind, id, _ := strings.Cut(strings.TrimSpace(who), "=")
			id = strings.Trim(id, `"`)
			switch strings.ToLower(kind) {
			case "id", "uri":
			case "emailaddress":
				return nil, noEmail()
			default:
				return nil, argument(strings.ToLower(name), values[0], "Argument format not recognized")
			}
			grants = append(grants, policy.Grant{To: id, Permission: permission})
		}
	}
	if canned == "" {
		return grants, x.checkGrants(grants, owner)
	}
	grants = []policy.Grant{{To: owner, Permission: fullControl}}
	add := func(to, permission string) {
		grants = slices.Insert(grants, len(grants)-1, policy.Grant{To: to, Permission: permission})
	}
	switch canned {
	case "public-read":
		add(policy.Everybody, "READ")
	case "public-read-write":
		add(policy.Everybody, "READ")
		add(policy.Everybody, "WRITE")
	case "authenticated-read":
		add(policy.KnownUsers, "READ")
	default:
		if !slices.Contains(ownersACLs(), canned) {
			return nil, argument("x-amz-acl", canned, "This canned ACL is not supported.")
		}
	}
	return grants, nil
}

func noEmail() error {
	return fail("UnresolvableGrantByEmailAddress", "The e-mail address you provided does not match any account on record: identify users by name")
}

// accessControlPolicy is the document that PutBucketAcl and PutObjectAcl take.
type accessControlPolicy struct {
	XMLName xml.Name
	Owner   *owner
	Grants  []struct {
		Grantee struct {
			Type         string `xml:"type,attr"`
			ID           string
			DisplayName  string
			URI          string
			EmailAddress string
		}
		Permission string
	} `xml:"AccessControlList>Grant"`
}

func (x metadataCall) writtenGrants(raw []byte, owner string) (grants []policy.Grant, err error) {
	var in accessControlPolicy
	if err := decode(raw, "", &in); err != nil {
		return nil, err
	}
	if in.XMLName.Local != "AccessControlPolicy" || in.Owner == nil || in.Owner.ID == "" {
		return nil, fail(codeMalformedACL, "an AccessControlPolicy must have an Owner")
	}
	for _, g := range in.Grants {
		to := g.Grantee.ID
		switch g.Grantee.Type {
		case "Group":
			to = g.Grantee.URI
		case "AmazonCustomerByEmail":
			return nil, noEmail()
		case "CanonicalUser":
		default:
			return nil, fail(codeMalformedACL, "the Grantee's type %q is neither CanonicalUser nor Group", g.Grantee.Type)
		}
		if to == "" || !slices.Contains(policy.Permissions(), g.Permission) {
			return nil, fail(codeMalformedACL, "a Grant must have a Grantee and one of the five permissions")
		}
		grants = append(grants, policy.Grant{To: to, Permission: g.Permission})
	}
	if in.Owner.ID != owner {
		return nil, argument("CanonicalUser/ID", in.Owner.ID, "Invalid id")
	}
	return grants, x.checkGrants(grants, owner)
}

// checkGrants refuses grants to who does not exist, and sorts the others.
func (x *call) checkGrants(grants []policy.Grant, owner string) error {
	if len(grants) > maxGrants {
		return fail(codeMalformedACL, "an ACL can have at most %d grants", maxGrants)
	}
	for _, g := range grants {
		if isGroup(g.To) || g.To == owner {
			continue
		}
		if strings.Contains(g.To, "/") {
			return argument("Group/URI", g.To, "Invalid group uri")
		}
		users, err := x.node.UsersNow(x.ctx)
		if err != nil {
			return err
		}
		if users.ByName[g.To] == nil && users.Unconfirmed {
			return object.Errorf(object.KindUnavailable, "this node does not know user %q, and cannot reach the control group: try again", g.To)
		}
		if users.ByName[g.To] == nil {
			return argument("CanonicalUser/ID", g.To, "Invalid id")
		}
	}
	rank := func(g policy.Grant) string { // groups, users by name, and of each the permissions in their order
		place := strconv.Itoa(slices.Index(policy.Permissions(), g.Permission))
		if isGroup(g.To) {
			return "0" + g.To + " " + place
		}
		return "1" + g.To + " " + place
	}
	slices.SortFunc(grants, func(a, b policy.Grant) int { return strings.Compare(rank(a), rank(b)) })
	return nil
}

// objectList reads the access list of the object that the request is about, for Permit.
func (x *call) objectList() []byte {
	obj, err := x.node.StatVersion(x.ctx, x.bucket, x.key, x.query.Get("versionId"))
	if err != nil {
		x.lookError = err
		return nil
	}
	x.judged = obj.Inode.ID
	return obj.Inode.Xattrs[policy.ListAttribute]
}

// sameObject refuses to show an object that took the place of the one whose access list or tags let somebody in.
func (x objectCall) sameObject(n *object.Inode) error {
	if x.judged == 0 || x.judged == n.ID {
		return nil
	}
	return object.Errorf(object.KindPermission, "the object was replaced while access to it was checked: try again")
}

// ownershipDocument is whether a bucket and its objects have access lists. Objects belong to the bucket's owner in any case.
func ownershipDocument() document {
	return document{attr: policy.OwnershipAttribute, contentType: typeXML, most: 4 << 10, absent: codeNoOwnership, done: http.StatusOK,
		check: func(_ *call, raw []byte) ([]byte, error) { return checkOwnership(raw) }}
}

type ownershipControls struct {
	XMLName xml.Name
	Rules   []struct{ ObjectOwnership string } `xml:"Rule"`
}

func checkOwnership(raw []byte) ([]byte, error) {
	var in ownershipControls
	if err := decodeStored(raw, "OwnershipControls", &in, &in.XMLName); err != nil {
		return nil, err
	}
	if len(in.Rules) != 1 || !isOwnership(in.Rules[0].ObjectOwnership) {
		return nil, fail(codeMalformedXML, "OwnershipControls must have one Rule with one ObjectOwnership: %s", strings.Join(ownerships(), ", "))
	}
	return xml.Marshal(in)
}

func ownerships() []string {
	return []string{policy.OwnerEnforced, "BucketOwnerPreferred", "ObjectWriter"}
}

func isOwnership(s string) bool { return slices.Contains(ownerships(), s) }

// setUp gives a new bucket the ownership and the access list that came with it.
func (x bucketCall) setUp(b replication.Bucket, ownership string, grants []policy.Grant) error {
	b.Xattrs = nil
	if ownership != "" {
		raw, err := checkOwnership([]byte("<OwnershipControls><Rule><ObjectOwnership>" + ownership + "</ObjectOwnership></Rule></OwnershipControls>"))
		if err == nil {
			err = x.node.SetXattr(x.ctx, b.Root, policy.OwnershipAttribute, raw, false, false)
		}
		if err != nil {
			return err
		}
	}
	kept, err := x.keepList(b, grants)
	if err != nil || kept == nil {
		return err
	}
	return x.node.SetXattr(x.ctx, b.Root, policy.ListAttribute, kept, false, false)
}

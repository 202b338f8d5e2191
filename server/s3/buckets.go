package s3

import (
	"encoding/xml"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// bucketCall is a call that manages a bucket or its configuration.
type bucketCall struct{ *call }

type bucketEntry struct {
	Name         string
	CreationDate string
	BucketRegion string `xml:",omitempty"`
}

// maxBuckets is the length of a page of ListBuckets, and the most that one may ask for.
const maxBuckets = 10000

// listBuckets lists the buckets that who calls may read.
func (x bucketCall) listBuckets() error {
	limit := maxBuckets
	if v := x.query.Get("max-buckets"); v != "" {
		var err error
		if limit, err = number(v, 1, maxBuckets); err != nil {
			return argument("max-buckets", v, "Argument max-buckets must be an integer between 1 and 10000.")
		}
	}
	all, err := x.node.Buckets(x.ctx)
	if err != nil {
		return err
	}
	prefix, after, next := x.query.Get("prefix"), x.query.Get("continuation-token"), ""
	region := x.query.Get("bucket-region")
	list := []bucketEntry{}
	for _, b := range all {
		if !strings.HasPrefix(b.Name, prefix) || b.Name <= after {
			continue
		}
		visible, err := x.g.authority().AllowIn(x.ctx, x.who, auth.Read, b)
		if err != nil {
			return err
		}
		if !visible {
			continue
		}
		e := bucketEntry{Name: b.Name, CreationDate: stamp(b.Created.UnixNano())}
		switch b, err := x.node.Bucket(x.ctx, b.Name); {
		case object.IsKind(err, object.KindBucketNotFound): // meanwhile
			continue
		case err != nil:
			return err
		default:
			e.BucketRegion = x.g.regionOf(b)
		}
		if region != "" && region != e.BucketRegion {
			continue
		}
		if len(list) == limit {
			next = list[limit-1].Name
			break
		}
		list = append(list, e)
	}
	return x.xml(struct {
		XMLName           xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListAllMyBucketsResult"`
		Owner             owner
		Buckets           []bucketEntry `xml:"Buckets>Bucket"`
		ContinuationToken string        `xml:",omitempty"`
		Prefix            string        `xml:",omitempty"`
	}{Owner: owner{x.who.User, x.who.User}, Buckets: list, ContinuationToken: next, Prefix: prefix})
}

// defaultRegion is what clients are told that have to be told one.
const defaultRegion = "us-east-1"

func (g *Gateway) regionName() string {
	if g.region != "" {
		return g.region
	}
	return defaultRegion
}

// attrLocation is the region that a bucket was made for, where that is not this store's: whoever asked for one is told so.
const attrLocation = bucketsettings.AttrLocation

func (g *Gateway) regionOf(b replication.Bucket) string {
	if at := b.Xattrs[attrLocation]; len(at) > 0 && g.region == "" {
		return string(at)
	}
	return g.regionName()
}

// isReserved reports whether Amazon keeps a name for itself: its clients take such buckets for something else.
func isReserved(name string) bool {
	with := func(has func(string, string) bool, parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return has(name, part) })
	}
	return with(strings.HasPrefix, "xn--", "sthree-", "amzn-s3-demo-") || with(strings.HasSuffix, "-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3")
}

// createBucket makes a bucket that belongs to who calls.
func (x bucketCall) createBucket() error {
	h := x.Request.Header
	if err := checkStorageClass(h); err != nil {
		return err
	}
	if h.Get(headerSSE) != "" {
		return fail(codeNotImplemented, "create the bucket first, then set its default encryption: omit %s", strings.ToLower(headerSSE))
	}
	if net.ParseIP(x.bucket) != nil {
		return fail(codeInvalidBucketName, "a bucket name must not look like an IP address")
	}
	if isReserved(x.bucket) {
		return fail(codeInvalidBucketName, "Amazon reserves names with this prefix or suffix, and its clients treat them differently: choose another")
	}
	grants := []policy.Grant{{To: x.who.User, Permission: fullControl}}
	if asksForList(h) {
		var err error
		if grants, err = x.headerGrants(x.who.User); err != nil {
			return err
		}
	}
	ownership := h.Get("X-Amz-Object-Ownership")
	switch {
	case ownership != "" && !isOwnership(ownership):
		return argument("x-amz-object-ownership", "", "Invalid x-amz-object-ownership header: %s", ownership)
	case ownership == policy.OwnerEnforced && !isPrivate(grants, x.who.User):
		return fail("InvalidBucketAclWithObjectOwnership", "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting")
	}
	var tags url.Values
	location, locks := "", strings.EqualFold(h.Get("X-Amz-Bucket-Object-Lock-Enabled"), "true")
	if x.Request.ContentLength != 0 {
		var err error
		if tags, location, err = x.constraint(); err != nil {
			return err
		}
	}
	for action, requested := range map[string]bool{"s3:CreateBucket": true, "s3:PutBucketAcl": opens(h), "s3:PutBucketTagging": len(tags) > 0,
		"s3:PutBucketOwnershipControls": ownership != "", "s3:PutBucketObjectLockConfiguration": locks} {
		if err := x.who.CheckLimits(x.asked(action, x.bucket, "")); requested && err != nil {
			return err
		}
	}
	if err := x.allowList(x.who.User, &policy.List{Grants: grants}); err != nil {
		return err
	}
	allowance, err := x.g.authority().Allowance(x.ctx, x.who)
	if err != nil {
		return err
	}
	b, err := x.node.MakeBucket(x.ctx, x.bucket, replication.BucketOptions{Owner: x.who.User, Allowance: allowance})
	switch {
	case object.IsKind(err, object.KindQuota):
		return fail("TooManyBuckets", "%v", err)
	case object.IsKind(err, object.KindPermission):
		return withCause(err)
	case object.IsKind(err, object.KindBucketExists):
		if b, lookErr := x.node.Bucket(x.ctx, x.bucket); lookErr == nil && b.Owner == x.who.User {
			return fail(codeBucketYours, "")
		}
		return err
	case object.IsKind(err, object.KindInvalid):
		return fail(codeInvalidBucketName, "%v", err)
	case err != nil:
		return err
	}
	if len(tags) > 0 {
		if err := x.node.SetXattr(x.ctx, b.Root, attrTags, []byte(tags.Encode()), false, false); err != nil {
			return err
		}
	}
	if location != "" && location != x.g.regionName() {
		if err := x.node.SetXattr(x.ctx, b.Root, attrLocation, []byte(location), false, false); err != nil {
			return err
		}
	}
	if err := x.setUp(b, ownership, grants); err != nil {
		return err
	}
	if locks {
		err := x.node.SetVersioning(x.ctx, x.bucket, true)
		if err == nil {
			err = x.node.SetLocks(x.ctx, x.bucket, replication.Retention{})
		}
		if err != nil {
			return err
		}
	}
	x.set("Location", "/"+x.bucket)
	x.set("X-Amz-Bucket-Arn", "arn:aws:s3:::"+x.bucket)
	return x.empty(http.StatusOK)
}

// bucketConfiguration is the body of CreateBucket.
type bucketConfiguration struct {
	LocationConstraint string
	Tags               []tag `xml:"Tags>Tag"`
}

// constraint reads the body of CreateBucket. There is one place where buckets are, so any region will do, unless one was configured.
// Its tags are returned, and the region.
func (x bucketCall) constraint() (tags url.Values, location string, err error) {
	b, err := x.body(maxXML, nil)
	if err != nil {
		return nil, "", err
	}
	raw, err := io.ReadAll(b)
	if err != nil || len(raw) == 0 {
		return nil, "", err
	}
	var in bucketConfiguration
	if err := decode(raw, "", &in); err != nil {
		return nil, "", err
	}
	if at := in.LocationConstraint; at != "" && x.g.region != "" && at != x.g.region || len(at) > 64 || at != "" && !cors.IsToken(at) {
		return nil, "", fail("InvalidLocationConstraint", "The specified location-constraint is not valid")
	}
	tags, err = checkTags(in.Tags, object.MaxBucketTags)
	return tags, in.LocationConstraint, err
}

func (x bucketCall) headBucket() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	x.set("X-Amz-Bucket-Region", x.g.regionOf(b))
	x.set("X-Amz-Access-Point-Alias", "false")
	return x.empty(http.StatusOK)
}

func (x bucketCall) deleteBucket() error {
	if err := x.node.DeleteBucket(x.ctx, x.bucket); err != nil {
		return err
	}
	return x.empty(http.StatusNoContent)
}

// location tells the region; that of us-east-1 is empty.
func (x bucketCall) location() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	region := x.g.regionOf(b)
	if region == defaultRegion {
		region = ""
	}
	return x.xml(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ LocationConstraint"`
		Region  string   `xml:",chardata"`
	}{Region: region})
}

// inParallel calls f for 0 to n-1, some at a time.
func inParallel(n int, f func(i int)) {
	const workers = 32
	next := make(chan int)
	var wg sync.WaitGroup
	for range min(n, workers) {
		wg.Go(func() {
			for i := range next {
				f(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	wg.Wait()
}

package s3

import (
	"encoding/xml"
	"net/http"
	"strings"
	"unicode"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	headerVersion  = "X-Amz-Version-Id"
	headerMarker   = "X-Amz-Delete-Marker"
	headerModified = "Last-Modified"
)

type versioningConfiguration struct {
	XMLName   xml.Name
	Status    string `xml:",omitempty"`
	MFADelete string `xml:"MfaDelete,omitempty"`
}

func (x listCall) getVersioning() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	out := versioningConfiguration{XMLName: xml.Name{Space: spaceS3, Local: "VersioningConfiguration"}}
	switch enabled, ever := x.node.VersioningOf(b.Root); {
	case enabled:
		out.Status = "Enabled"
	case ever:
		out.Status = "Suspended"
	}
	return x.xml(out)
}

func (x listCall) putVersioning() error {
	var in versioningConfiguration
	if err := x.document("", &in); err != nil {
		return err
	}
	switch {
	case in.Status == "":
		return fail("IllegalVersioningConfigurationException", "The Versioning element must be specified")
	case in.Status != "Enabled" && in.Status != "Suspended":
		return fail(codeMalformedXML, "the versioning Status must be Enabled or Suspended")
	case in.MFADelete != "" && in.MFADelete != "Disabled":
		return fail(codeNotImplemented, "MFA delete is not implemented: omit MfaDelete")
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	if locks, _ := x.node.LocksOf(b.Root); locks && in.Status != "Enabled" {
		return fail(codeInvalidBucketState, "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.")
	}
	// To suspend what never was enabled is a setting, too: from then on objects have the version null.
	if _, ever := x.node.VersioningOf(b.Root); !ever && in.Status == "Suspended" {
		err = x.node.SetVersioning(x.ctx, x.bucket, true)
	}
	if err == nil {
		err = x.node.SetVersioning(x.ctx, x.bucket, in.Status == "Enabled")
	}
	if err != nil {
		return err
	}
	return x.empty(http.StatusOK)
}

// version is the id that the query asks for; "": whatever the key leads to.
func (x *call) version() (string, error) {
	if x.query.Has("partNumber") {
		if _, err := x.partNumber(); err != nil {
			return "", err
		}
	}
	id := x.query.Get("versionId")
	if id == "" && x.query.Has("versionId") {
		return "", argument("versionId", id, "Version id cannot be the empty string")
	}
	return id, checkVersion(id)
}

// checkVersion refuses what never was the id of a version, here or in another store.
func checkVersion(id string) error {
	if strings.ContainsFunc(id, func(r rune) bool { return r >= 0x80 || !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		return argument("versionId", id, "Invalid version id specified")
	}
	return nil
}

// look describes the object, or its version, that the request is about, and names the version in the answer.
func (x *call) look() (*object.Inode, error) {
	id, err := x.version()
	if err != nil {
		return nil, err
	}
	obj, err := x.node.StatVersion(x.ctx, x.bucket, x.key, id)
	return obj.Inode, x.found(id, obj.Inode, err)
}

// open is look with the content.
func (x objectCall) open() (*replication.Reader, error) {
	id, err := x.version()
	if err != nil {
		return nil, err
	}
	r, err := x.node.OpenVersion(x.ctx, x.bucket, x.key, id)
	if err != nil {
		return nil, x.found(id, nil, err)
	}
	return r, x.found(id, r.Inode(), nil)
}

// found names the version that was found in the answer, or the delete marker because of which there is none.
func (x *call) found(id string, n *object.Inode, err error) error {
	switch {
	case err == nil && x.view.Serves(x.bucket, x.key): // the version could not be requested
	case err == nil && id == "":
		x.set(headerVersion, x.node.VersionOf(x.ctx, x.bucket, n))
	case err == nil:
		x.set(headerVersion, id)
	case id != "" && object.IsKind(err, object.KindNotSupported):
		x.set(headerVersion, id)
		x.set(headerMarker, "true")
		x.set("Allow", "DELETE")
		if made := replication.VersionTime(id); !made.IsZero() {
			x.set(headerModified, made.UTC().Format(http.TimeFormat))
		}
		return tell(fail(codeMethodNotAllowed, "this version is a delete marker"), "Method", x.Request.Method, "ResourceType", "DeleteMarker")
	case id != "" && object.IsKind(err, object.KindNotFound):
		return tell(fail(codeNoSuchVersion, ""), "Key", x.key, "VersionId", id)
	case object.IsKind(err, object.KindNotFound):
		if x.permit(auth.Read, "s3:ListBucket", x.bucket, "") != nil {
			return object.Errorf(object.KindPermission, "the existence of a key is only disclosed to users who can list the bucket")
		}
		if marker := x.node.LatestMarker(x.ctx, x.bucket, x.key); marker != "" {
			x.set(headerVersion, marker)
			x.set(headerMarker, "true")
		}
	}
	return err
}

// found is what an error about the source of a copy says in S3's words.
func (s source) found(err error) error {
	switch {
	case s.version != "" && object.IsKind(err, object.KindNotSupported):
		return fail(codeInvalidRequest, "The source of a copy request may not specifically refer to a delete marker by version id.")
	case s.version != "" && object.IsKind(err, object.KindNotFound):
		return fail(codeNoSuchVersion, "")
	}
	return err
}

// removed is what a deletion did: the version that it made or removed.
type removed struct {
	version string
	marker  bool // it is a delete marker
}

// remove deletes an object, or a version of it for good. What is not there is as S3 wants it afterwards.
func (x objectCall) remove(key, id string, c replication.Conditions) (d removed, err error) {
	if id == "" {
		d.version, err = x.node.DeleteMarked(x.ctx, x.bucket, key, c)
		d.marker = d.version != ""
	} else {
		if len(c.IfMatch) > 0 {
			return d, errVersionCondition()
		}
		ctx, err := x.bypass(key)
		if err != nil {
			return d, err
		}
		d.version = id
		if d.marker, err = x.node.DeleteVersion(ctx, x.bucket, key, id); err != nil && !object.IsKind(err, object.KindNotFound) {
			return d, lockedError(err)
		}
		return d, nil
	}
	if object.IsKind(err, object.KindNotFound) {
		err = nil
	}
	return d, err
}

func errVersionCondition() error {
	return fail(codeNotImplemented, "conditional deletes do not apply to a version, which never changes")
}

type versionEntry struct {
	entry
	VersionID string `xml:"VersionId"`
	IsLatest  bool
}

type markerEntry struct {
	Key          string
	VersionID    string `xml:"VersionId"`
	IsLatest     bool
	LastModified string
	Owner        *owner
}

func (x listCall) listVersions() error {
	max, encode, b, err := x.paged("max-keys")
	if err != nil {
		return err
	}
	key, id := x.query.Get("key-marker"), x.query.Get("version-id-marker")
	if id != "" && key == "" {
		return argument("version-id-marker", id, "A version-id marker cannot be specified without a key marker.")
	}
	prefix, delimiter := x.query.Get("prefix"), x.query.Get("delimiter")
	var page replication.VersionPage
	if max > 0 {
		page, err = x.node.Versions(x.ctx, x.bucket, replication.VersionOptions{Prefix: prefix, Delimiter: delimiter, After: key, AfterID: id,
			Limit: admit.Of(x.ctx).PageLimit(max)})
		if err == nil && len(page.Versions)+len(page.Prefixes) == 0 && key+page.Next == "" {
			err = x.checkEmptyListing()
		}
		if err != nil {
			return err
		}
	}
	if n := len(page.Versions); page.NextID == "" && n > 0 && page.Versions[n-1].Key == page.Next {
		if _, ever := x.node.VersioningOf(b.Root); !ever { // what every object has there
			page.NextID = replication.NullVersion
		}
	}
	// In their order; a slice of interfaces writes the element that each one is.
	type result struct {
		XMLName             xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListVersionsResult"`
		Name                string
		Prefix              string
		KeyMarker           string
		VersionIDMarker     string `xml:"VersionIdMarker"`
		NextKeyMarker       string `xml:",omitempty"`
		NextVersionIDMarker string `xml:"NextVersionIdMarker,omitempty"`
		MaxKeys             int
		Delimiter           string `xml:",omitempty"`
		EncodingType        string `xml:",omitempty"`
		IsTruncated         bool
		Entries             []any
		CommonPrefixes      []commonPrefix
	}
	out := result{Name: x.bucket, Prefix: encode(prefix), KeyMarker: encode(key), VersionIDMarker: id, NextKeyMarker: encode(page.Next),
		NextVersionIDMarker: page.NextID, MaxKeys: max, Delimiter: encode(delimiter), EncodingType: x.query.Get("encoding-type"), IsTruncated: page.Next != ""}
	for _, v := range page.Versions {
		if v.Marker {
			out.Entries = append(out.Entries, struct {
				XMLName xml.Name `xml:"DeleteMarker"`
				markerEntry
			}{markerEntry: markerEntry{encode(v.Key), v.ID, v.Latest, stamp(v.Inode.Ctime), ownerOf(b)}})
			continue
		}
		out.Entries = append(out.Entries, struct {
			XMLName xml.Name `xml:"Version"`
			versionEntry
		}{versionEntry: versionEntry{entryOf(encode(v.Key), v.Inode, ownerOf(b)), v.ID, v.Latest}})
	}
	for _, p := range page.Prefixes {
		out.CommonPrefixes = append(out.CommonPrefixes, commonPrefix{encode(p)})
	}
	return x.xml(out)
}

package s3

import (
	"encoding/base64"
	"encoding/xml"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
)

// attributesResult is GetObjectAttributes' answer.
type attributesResult struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ GetObjectAttributesResponse"`
	ETag         string   `xml:",omitempty"`
	Checksum     *sumInfo `xml:",omitempty"`
	ObjectParts  *partsInfo
	StorageClass string `xml:",omitempty"`
	ObjectSize   *int64 `xml:",omitempty"`
}

type sumInfo struct {
	checksums
	ChecksumType string
}

// partsInfo tells of an object's parts. Those by name are told where the client chose their checksum.
type partsInfo struct {
	TotalPartsCount int `xml:"PartsCount"`
	*partsPage
}

type partsPage struct {
	PartNumberMarker     int
	NextPartNumberMarker int
	MaxParts             int
	IsTruncated          bool
	Parts                []partInfo `xml:"Part"`
}

type partInfo struct {
	PartNumber int
	Size       int64
	checksums
}

// maxPacked bounds what an object keeps of the sizes of its parts, and of their checksums: every look at it reads them.
const maxPacked = 4 << 10

// partSum is the checksum of a part with a number, from 1; "": it is not kept.
func (r record) partSum(number int) string {
	sum := newSum(r.algorithm())
	if sum == nil || number < 1 || number*sum.Size() > len(r.Sums) {
		return ""
	}
	size := sum.Size()
	return base64.StdEncoding.EncodeToString(r.Sums[(number-1)*size : number*size])
}

// partsPage is the part of the list of an object's parts that the headers ask for.
func (x objectCall) partsPage(r record, count int) (*partsPage, error) {
	p := &partsPage{MaxParts: maxPage}
	for name, to := range map[string]*int{"X-Amz-Max-Parts": &p.MaxParts, "X-Amz-Part-Number-Marker": &p.PartNumberMarker} {
		if v := x.header(name); v != "" {
			n, err := number(v, 0, math.MaxInt32)
			if err != nil {
				return nil, argument(strings.ToLower(name), v, "Argument %s must be an integer between 0 and 2147483647", strings.ToLower(name))
			}
			*to = n
		}
	}
	// Only a client chooses a composite checksum. Its parts are listed even if their sums were too many to keep.
	if len(r.Sums) == 0 && (r.Checksum == "" || r.Whole) {
		return nil, nil
	}
	p.MaxParts = min(p.MaxParts, maxPage)
	p.NextPartNumberMarker = p.PartNumberMarker
	for n := p.PartNumberMarker + 1; n <= count && len(p.Parts) < p.MaxParts; n++ {
		_, size, _, _ := r.part(n)
		p.Parts = append(p.Parts, partInfo{n, size, checksumsOf(r.algorithm() + ":" + r.partSum(n))})
		p.NextPartNumberMarker = n
	}
	p.IsTruncated = p.NextPartNumberMarker < count
	return p, nil
}

func (x objectCall) attributes() error {
	if _, err := x.version(); err != nil {
		return err
	}
	if _, err := x.node.Bucket(x.ctx, x.bucket); err != nil {
		return err
	}
	var asked []string
	for _, v := range x.Request.Header["X-Amz-Object-Attributes"] {
		for a := range strings.SplitSeq(v, ",") {
			if a = strings.TrimSpace(a); a != "" {
				asked = append(asked, a)
			}
		}
	}
	if len(asked) == 0 {
		return fail(codeInvalidRequest, "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty")
	}
	for _, a := range asked {
		if !slices.Contains([]string{"ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"}, a) {
			return argument("x-amz-object-attributes", a, "Invalid attribute name specified.")
		}
	}
	n, err := x.look()
	if x.Writer.Header().Get(headerMarker) != "" { // here it is a 404, whichever way it was named
		return fail(codeNoSuchKey, "")
	}
	if err == nil {
		_, err = x.keyFor(n, headerCustomer)
	}
	if err != nil {
		return err
	}
	r := recordOf(n)
	var out attributesResult
	for _, a := range asked {
		switch a {
		case "ETag":
			out.ETag = n.ETag()
		case "Checksum":
			if r.Checksum != "" {
				out.Checksum = &sumInfo{checksumsOf(r.Checksum), r.checksumType()}
			}
		case "ObjectParts":
			page, err := x.partsPage(r, r.count())
			if err != nil {
				return err
			}
			if r.count() > 0 {
				out.ObjectParts = &partsInfo{r.count(), page}
			}
		case "StorageClass":
			out.StorageClass = storageClass(r)
		case "ObjectSize":
			size := n.ContentLength()
			out.ObjectSize = &size
		}
	}
	x.set(headerModified, time.Unix(0, n.LastModified()).UTC().Format(http.TimeFormat)) // and nothing else of what GetObject's headers tell
	return x.xml(out)
}

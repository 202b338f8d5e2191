package s3

import (
	"encoding/xml"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/cors"
)

// headerAllow begins the headers by which an answer says which pages of other sites may read it.
const headerAllow = "Access-Control-"

const (
	attrCORS     = cors.Attribute
	maxCORS      = 32 << 10
	maxCORSRules = cors.MaxRules
)

type corsRule = cors.Rule

type corsRules struct {
	XMLName xml.Name
	Rules   []corsRule `xml:"CORSRule"`
}

func corsDocument() document {
	return document{attr: attrCORS, contentType: typeXML, most: maxCORS, absent: codeNoCORS, done: http.StatusOK,
		check: func(_ *call, raw []byte) ([]byte, error) { return checkCORS(raw) }}
}

func checkCORS(raw []byte) ([]byte, error) {
	rules, err := parseCORS(raw)
	if err != nil {
		return nil, err
	}
	return xml.Marshal(rules)
}

func parseCORS(raw []byte) (c corsRules, err error) {
	if err := decodeStored(raw, "CORSConfiguration", &c, &c.XMLName); err != nil {
		return c, err
	}
	if err := cors.Check(c.Rules); errors.As(err, new(cors.MalformedError)) {
		return c, fail(codeMalformedXML, "%v", err)
	} else if err != nil {
		return c, fail(codeInvalidRequest, "%v", err)
	}
	return c, nil
}

// fitsWildcard reports whether s is what a pattern says, in which one * stands for anything.
func fitsWildcard(pattern, s string) bool {
	before, after, wild := strings.Cut(pattern, "*")
	if !wild {
		return pattern == s
	}
	return len(s) >= len(before)+len(after) && strings.HasPrefix(s, before) && strings.HasSuffix(s, after)
}

// ruleFor is the first rule that lets a page of an origin send a request with that method and those headers, and the
// origin as the rule has it; nil: none does.
func (c *corsRules) ruleFor(origin, method string, headers []string) (*corsRule, string) {
	for i := range c.Rules {
		r := &c.Rules[i]
		at := slices.IndexFunc(r.AllowedOrigins, func(pattern string) bool { return fitsWildcard(pattern, origin) })
		if at >= 0 && slices.Contains(r.AllowedMethods, method) && !slices.ContainsFunc(headers, func(h string) bool { return !allowsHeader(r, h) }) {
			return r, r.AllowedOrigins[at]
		}
	}
	return nil, ""
}

func allowsHeader(r *corsRule, header string) bool {
	return slices.ContainsFunc(r.AllowedHeaders, func(pattern string) bool { return fitsWildcard(strings.ToLower(pattern), header) })
}

// corsOf are the rules of the request's bucket; none where there is no such bucket, which nobody learns in this way.
func (x *call) corsOf() (c corsRules) {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil || len(b.Xattrs[attrCORS]) == 0 {
		return c
	}
	if c, err = parseCORS(b.Xattrs[attrCORS]); err != nil { // written by a person, perhaps: it allows nothing
		return corsRules{}
	}
	return c
}

// shareWithOrigin tells a browser whether the page that sent the request may read the answer, also where that is an error.
func (x *call) shareWithOrigin() {
	if x.bucket == "" || x.Request.Method == http.MethodOptions {
		return
	}
	x.set("Vary", "Origin") // whoever keeps answers must not give one to a page that it says nothing to
	origin := x.header("Origin")
	if origin == "" {
		return
	}
	c := x.corsOf()
	if r, allowed := c.ruleFor(origin, x.Request.Method, nil); r != nil {
		x.share(r, allowed, origin)
	}
}

// share sets the headers of a rule that allows the request.
func (x *call) share(r *corsRule, allowed, origin string) {
	if allowed == "*" {
		origin = allowed
	} else {
		x.set(headerAllow+"Allow-Credentials", "true")
	}
	x.set(headerAllow+"Allow-Origin", origin)
	x.set(headerAllow+"Allow-Methods", strings.Join(r.AllowedMethods, ", "))
	x.set(headerAllow+"Expose-Headers", strings.Join(r.ExposeHeaders, ", "))
	if r.MaxAge != nil {
		x.set(headerAllow+"Max-Age", strconv.Itoa(int(*r.MaxAge)))
	}
}

// preflight answers a browser that asks whether a page may send a request. It never sends credentials with it.
func (x bucketCall) preflight() error {
	origin, method := x.header("Origin"), x.header(headerAllow+"Request-Method")
	x.set("Vary", "Origin, "+headerAllow+"Request-Headers, "+headerAllow+"Request-Method")
	if err := x.g.door.Enter(x.Context, x.who); err != nil {
		return err
	}
	switch {
	case origin == "":
		return fail(codeBadRequest, "Insufficient information. Origin request header needed.")
	case !cors.IsMethod(method):
		return fail(codeBadRequest, "Invalid Access-Control-Request-Method: %s", orNull(method))
	}
	var headers []string
	for h := range strings.SplitSeq(strings.Join(x.Request.Header[headerAllow+"Request-Headers"], ","), ",") {
		if h = strings.ToLower(strings.TrimSpace(h)); h == "" {
			continue
		}
		if !cors.IsToken(h) {
			return fail(codeBadRequest, "Access-Control-Request-Headers %q contains invalid character.", h)
		}
		headers = append(headers, h)
	}
	c := x.corsOf()
	if len(c.Rules) == 0 {
		return fail(codeAccessForbidden, "CORSResponse: CORS is not enabled for this bucket.")
	}
	r, allowed := c.ruleFor(origin, method, headers)
	if r == nil {
		return fail(codeAccessForbidden, "CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, request method / "+
			"Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.")
	}
	x.share(r, allowed, origin)
	x.set(headerAllow+"Allow-Headers", strings.Join(headers, ", "))
	return x.empty(http.StatusOK)
}

// Package cors has the CORS rules of buckets, for S3 and for a cluster's configuration.
package cors

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

const (
	// Attribute is where a bucket's root stores its rules, as S3's XML.
	Attribute = "trusted.bucketdb.cors"
	// MaxRules bounds the rules of a bucket.
	MaxRules = 100
)

// Rule lets the pages of some origins send some requests, and read the responses.
type Rule struct {
	ID             string   `xml:",omitempty" json:"id,omitempty"`
	AllowedHeaders []string `xml:"AllowedHeader" json:"headers,omitempty"`
	AllowedMethods []string `xml:"AllowedMethod" json:"methods"`
	AllowedOrigins []string `xml:"AllowedOrigin" json:"origins"`
	ExposeHeaders  []string `xml:"ExposeHeader" json:"expose_headers,omitempty"`
	MaxAge         *int32   `xml:"MaxAgeSeconds" json:"max_age_seconds,omitempty"`
}

// MalformedError is that of rules which do not fit S3's schema.
type MalformedError string

func (e MalformedError) Error() string { return string(e) }

// refuse returns an error with a message that S3's clients know.
func refuse(message, value string) error { return fmt.Errorf(message, value) }

// Check reports what is wrong with a bucket's rules.
func Check(rules []Rule) error {
	if len(rules) == 0 || len(rules) > MaxRules {
		return MalformedError(fmt.Sprintf("%d rules; 1 to %d are allowed", len(rules), MaxRules))
	}
	for _, r := range rules {
		if err := r.check(); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rule) check() error {
	if len(r.AllowedMethods) == 0 || len(r.AllowedOrigins) == 0 {
		return MalformedError("each CORSRule needs an AllowedOrigin and an AllowedMethod")
	}
	for _, m := range r.AllowedMethods {
		if !IsMethod(m) {
			return refuse("Found unsupported HTTP method in CORS config. Unsupported method is %s", m)
		}
	}
	for _, o := range r.AllowedOrigins {
		if strings.Count(o, "*") > 1 {
			return refuse("AllowedOrigin %q can not have more than one wildcard.", o)
		}
	}
	for _, h := range r.AllowedHeaders {
		if strings.Count(h, "*") > 1 {
			return refuse("AllowedHeader %q can not have more than one wildcard.", h)
		}
		if !IsToken(strings.Replace(h, "*", "x", 1)) {
			return refuse("AllowedHeader %q contains invalid character.", h)
		}
	}
	for _, h := range r.ExposeHeaders {
		if !IsToken(h) {
			return refuse("ExposeHeader %q contains invalid character.", h)
		}
	}
	return nil
}

// IsMethod reports whether a rule can allow a method.
func IsMethod(m string) bool {
	return slices.Contains([]string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodHead}, m)
}

// IsToken reports whether a text can be a header's name (RFC 9110, section 5.6.2).
func IsToken(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("!#$%&'+-.^_`|~", r))
	})
}

package policy

import (
	"slices"
	"strings"
)

// PublishesByTags reports whether giving an object other tags could let an unauthenticated client read it
// that cannot now. The tags are encoded as a query, and publicACL says that the object's ACL admits everyone.
// Conditions on anything but tags count as met, since some client may meet them.
func (p *Policy) PublishesByTags(key string, present, next []byte, publicACL bool) bool {
	if p == nil {
		return false
	}
	admitted, escapesDeny := publicACL, false
	for _, s := range p.statements {
		s.conditions = slices.DeleteFunc(slices.Clone(s.conditions), func(c condition) bool { return !strings.HasPrefix(c.key, existingTag) })
		fits := func(tags []byte) bool {
			return s.fitsAnonymous(Request{Action: "s3:GetObject", Key: key, Tags: func() ([]byte, error) { return tags, nil }})
		}
		switch now, then := fits(present), fits(next); {
		case s.allow && then && !now:
			return true
		case s.allow && then:
			admitted = true
		case !s.allow && now && !then:
			escapesDeny = true
		}
	}
	return admitted && escapesDeny
}

package policy

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// condition compares one value of a request with those that a policy names.
type condition struct {
	key      string // see canonicalKey
	operator string // without Not and IfExists
	not      bool   // none of want may fit
	ifExists bool   // it holds where the request has no such value
	every    bool   // ForAllValues: each of the request's values has to fit, and there may be none
	some     bool   // ForAnyValue: one of them has to
	want     []string
}

// maxValue bounds what of a request is compared with wildcards: browsers send no longer Referer.
const maxValue = 4 << 10

// kind is what sort of value a key has; operators compare one kind each.
type kind uint8

const (
	text kind = iota
	number
	date
	truth
	address
)

// operator compares got, a request's value, with one that a policy wants.
type operator struct {
	of  kind
	fit func(got, want string) bool
}

var operators = map[string]operator{
	"StringEquals":             {text, func(got, want string) bool { return got == want }},
	"StringEqualsIgnoreCase":   {text, strings.EqualFold},
	"StringLike":               {text, func(got, want string) bool { return like(want, got) }},
	"NumericEquals":            {number, ordered(number, func(c int) bool { return c == 0 })},
	"NumericLessThan":          {number, ordered(number, func(c int) bool { return c < 0 })},
	"NumericLessThanEquals":    {number, ordered(number, func(c int) bool { return c <= 0 })},
	"NumericGreaterThan":       {number, ordered(number, func(c int) bool { return c > 0 })},
	"NumericGreaterThanEquals": {number, ordered(number, func(c int) bool { return c >= 0 })},
	"ArnEquals":                {text, func(got, want string) bool { return like(want, got) }},
	"ArnLike":                  {text, func(got, want string) bool { return like(want, got) }},
	"DateEquals":               {date, ordered(date, func(c int) bool { return c == 0 })},
	"DateLessThan":             {date, ordered(date, func(c int) bool { return c < 0 })},
	"DateLessThanEquals":       {date, ordered(date, func(c int) bool { return c <= 0 })},
	"DateGreaterThan":          {date, ordered(date, func(c int) bool { return c > 0 })},
	"DateGreaterThanEquals":    {date, ordered(date, func(c int) bool { return c >= 0 })},
	"Bool":                     {truth, strings.EqualFold},
	"IpAddress":                {address, within},
}

// negations are the operators that hold where another does for no value.
var negations = map[string]string{"StringNotEquals": "StringEquals", "StringNotEqualsIgnoreCase": "StringEqualsIgnoreCase", "StringNotLike": "StringLike",
	"NumericNotEquals": "NumericEquals", "NotIpAddress": "IpAddress", "DateNotEquals": "DateEquals", "ArnNotEquals": "ArnEquals", "ArnNotLike": "ArnLike"}

// absence is the operator that asks whether there is no value.
const absence = "Null"

// ordered compares two values of a kind, and asks what came out. What is no such value never fits.
func ordered(of kind, ask func(order int) bool) func(got, want string) bool {
	return func(got, want string) bool {
		a, err1 := measure(of, got)
		b, err2 := measure(of, want)
		if err1 != nil || err2 != nil {
			return false
		}
		return ask(a.Compare(b))
	}
}

// measure is a date; a number is one, too, in seconds: both have an order.
func measure(of kind, s string) (time.Time, error) {
	if of == number {
		n, err := strconv.ParseFloat(s, 64)
		if err == nil && !(math.Abs(n) < 1<<53) {
			err = invalid("the number is out of range")
		}
		whole, fraction := math.Modf(n)
		return time.Unix(int64(whole), int64(math.Round(fraction*1e9))), err
	}
	if day, err := time.Parse(time.DateOnly, s); err == nil {
		return day, nil
	}
	return time.Parse(time.RFC3339, s)
}

func within(got, want string) bool {
	from, err := netip.ParseAddr(got)
	network, err2 := network(want)
	return err == nil && err2 == nil && network.Contains(from)
}

// network reads one in CIDR notation, or a single address. Requests come from IPv4 as such, never as ::ffff:a.b.c.d.
func network(s string) (netip.Prefix, error) {
	if one, err := netip.ParseAddr(s); err == nil {
		one = one.Unmap()
		return one.Prefix(one.BitLen())
	}
	n, err := netip.ParsePrefix(s)
	if err == nil && n.Addr().Is4In6() {
		err = invalid("write an IPv4 network without ::ffff:, as in 10.0.0.0/8")
	}
	return n, err
}

// check refuses what is no value of a kind.
func check(of kind, want string) (err error) {
	switch of {
	case number, date:
		_, err = measure(of, want)
	case truth:
		if !strings.EqualFold(want, "true") && !strings.EqualFold(want, "false") {
			err = invalid("it must be true or false")
		}
	case address:
		_, err = network(want)
	case text:
		err = checkVariables(want)
	}
	return err
}

func parseConditions(written map[string]map[string]texts) (list []condition, err error) {
	for _, name := range slices.Sorted(maps.Keys(written)) {
		if len(written[name]) == 0 {
			return nil, invalid("the condition %q names no key", name)
		}
		for _, key := range slices.Sorted(maps.Keys(written[name])) {
			c, err := parseCondition(name, key, written[name][key])
			if err != nil {
				return nil, err
			}
			list = append(list, c)
		}
	}
	return list, nil
}

func parseCondition(name, key string, want texts) (condition, error) {
	c := condition{key: canonicalKey(key), want: want}
	c.operator, c.ifExists = strings.CutSuffix(name, "IfExists")
	if c.operator, c.every = strings.CutPrefix(c.operator, "ForAllValues:"); !c.every {
		c.operator, c.some = strings.CutPrefix(c.operator, "ForAnyValue:")
	}
	if positive := negations[c.operator]; positive != "" {
		c.operator, c.not = positive, true
	}
	of, known := kindOf(c.key)
	op, there := operators[c.operator]
	switch {
	case !there && (c.operator != absence || c.ifExists || c.every || c.some):
		return c, invalid("the condition %q is not supported; use Null, %s, or their negations", name, strings.Join(slices.Sorted(maps.Keys(operators)), ", "))
	case !known:
		return c, invalid("the condition key %q is not supported", key)
	case c.operator == absence:
		op.of = truth
	case op.of != of:
		return c, invalid("%s does not apply to the type of %s", name, key)
	}
	if len(want) == 0 {
		return c, invalid("the condition on %s names no value", key)
	}
	for _, w := range want {
		if err := check(op.of, w); err != nil {
			return c, invalid("%q is not a valid value for %s of %s: %w", w, name, key, err)
		}
	}
	return c, nil
}

// holds judges the condition of a statement that allows, or denies. Where the request has no such value only a negation holds, as with Amazon.
// One that is too long to be compared is allowed nothing.
func (c condition) holds(r *Request, allow bool) bool {
	values := r.values(c.key)
	if c.operator == absence {
		return slices.ContainsFunc(c.want, func(want string) bool { return strings.EqualFold(want, "true") == (len(values) == 0) })
	}
	if len(values) == 0 {
		return c.ifExists || c.every || c.not && !c.some
	}
	wild := c.operator == "StringLike" || strings.HasPrefix(c.operator, "Arn")
	fits := func(got string) bool {
		if wild && len(got) > maxValue {
			return !allow
		}
		return slices.ContainsFunc(c.want, func(want string) bool {
			want, ok := r.expand(want, wild)
			return ok && operators[c.operator].fit(got, want)
		}) != c.not
	}
	if c.every || c.not && !c.some {
		return !slices.ContainsFunc(values, func(got string) bool { return !fits(got) })
	}
	return slices.ContainsFunc(values, fits)
}

// selectsObjects reports whether the same request can meet the condition for one object and not for
// another.
func (c condition) selectsObjects() bool {
	return strings.HasPrefix(c.key, existingTag) || c.key == "s3:versionid"
}

// isAboutCaller reports whether the condition depends only on who asks, when, and over which connection.
func (c condition) isAboutCaller() bool {
	return (strings.HasPrefix(c.key, "aws:") || c.key == "s3:tlsversion") &&
		!slices.ContainsFunc(c.want, func(want string) bool { return strings.Contains(strings.ToLower(want), "${s3:") })
}

// narrows reports whether the condition leaves only a few of all who could come: those of some networks, or with some names.
func (c condition) narrows() bool {
	switch {
	case c.not || c.ifExists || c.every || slices.ContainsFunc(c.want, hasVariable):
		return false
	case c.operator == "IpAddress":
		return !slices.ContainsFunc(c.want, func(want string) bool {
			n, err := network(want)
			return err != nil || n.Bits() < 8 || n.Addr().Is6() && n.Bits() < 32
		})
	}
	return c.operator == "StringEquals" && (c.key == "aws:username" || c.key == "aws:userid" || c.key == "aws:principalarn")
}

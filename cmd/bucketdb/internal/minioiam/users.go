package minioiam

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
)

// User is an access key of MinIO's. Each becomes a user of that name, because a service account may have fewer
// rights than its parent, and all keys of a user here have the same.
type User struct {
	Name, Secret   string
	CreatesBuckets bool // whatever their names
	CreatedSome    bool // it was allowed to create at least some
	Administers    bool // it had some of MinIO's administrative actions, which no translation grants
	AllBuckets     bool // it had access to the buckets that do not exist yet, too
}

// Finding is something that a translation leaves out.
type Finding struct {
	Subject, Reason string
	// Harmless means that it gave no access at the source either.
	Harmless bool
	// PolicyChanges means that it is only the right to change a bucket's policy.
	PolicyChanges bool
}

// identity is a user with its statements. A request needs an Allow in each list, and no Deny in any.
type identity struct {
	name, parent string // the two are equal unless it is a service account
	lists        [][]*statement
}

// Translation has the users that can be carried over.
type Translation struct {
	Users    []User // by name
	Findings []Finding

	identities map[string]*identity
}

// translator reads each policy once.
type translator struct {
	*Export
	Translation
	parsed   map[string][]*statement
	groupsOf map[string][]string
}

// Translate returns the users of an export. root is the access key with which the source is read: an export does not
// list MinIO's root user, so nothing else tells that one's service accounts from those of an LDAP user.
func (e *Export) Translate(root string, now time.Time) *Translation {
	t := &translator{Export: e, parsed: map[string][]*statement{}, groupsOf: map[string][]string{}}
	t.identities = map[string]*identity{}
	for _, name := range slices.Sorted(maps.Keys(e.groups)) {
		for _, member := range e.groups[name].Members {
			t.groupsOf[member] = append(t.groupsOf[member], name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.users)) {
		who, err := t.user(name)
		t.add("user", name, e.users[name].SecretKey, who, err)
	}
	for _, name := range slices.Sorted(maps.Keys(e.accounts)) {
		who, err := t.serviceAccount(name, root, now)
		t.add("service account", name, e.accounts[name].SecretKey, who, err)
	}
	t.findExternal("user", e.userPolicies, func(name string) bool { return has(e.users, name) })
	t.findExternal("user", e.externalPolicies, func(name string) bool { return has(e.users, name) })
	t.findExternal("group", e.groupPolicies, func(name string) bool { return has(e.groups, name) })
	slices.SortFunc(t.Users, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	return &t.Translation
}

func has[V any](m map[string]V, name string) bool {
	_, found := m[name]
	return found
}

// errInactive is why a key that does not work at the source is left out.
var errInactive = errors.New("it is disabled or has expired at the source")

func (t *translator) add(kind, name, secret string, who *identity, err error) {
	if err = cmp.Or(err, control.CheckUserName(name), control.CheckKey(name, secret)); err == nil && has(t.identities, name) {
		err = errors.New("a user has the same access key")
	}
	if err != nil {
		t.Findings = append(t.Findings, Finding{Subject: fmt.Sprintf("%s %q", kind, name), Reason: err.Error(), Harmless: err == errInactive})
		return
	}
	t.identities[name] = who
	t.Users = append(t.Users, User{Name: name, Secret: secret, CreatesBuckets: who.createsBuckets(),
		CreatedSome: who.each(func(s *statement) bool { return s.names("s3:CreateBucket") }),
		Administers: who.each(administers), AllBuckets: who.each(reachesAllBuckets)})
}

func (t *translator) findExternal(kind string, mappings map[string]mapping, isLocal func(string) bool) {
	for _, name := range slices.Sorted(maps.Keys(mappings)) {
		if !isLocal(name) && mappings[name].Policies != "" {
			t.Findings = append(t.Findings, Finding{Subject: fmt.Sprintf("%s %q", kind, name),
				Reason: "it belongs to LDAP or OpenID Connect: give it roles with 'bucketdb provider'"})
		}
	}
}

func isEnabled(status string) bool { return status == "enabled" || status == "on" }

func (t *translator) user(name string) (*identity, error) {
	if !isEnabled(t.users[name].Status) {
		return nil, errInactive
	}
	names := t.userPolicies[name].Policies
	for _, g := range t.groupsOf[name] {
		if !isEnabled(t.groups[g].Status) {
			return nil, fmt.Errorf("%q is in the disabled group %q, for which MinIO may deny it everything: take it out of that, and export again", name, g)
		}
		names += "," + t.groupPolicies[g].Policies
	}
	var all []*statement
	for policy := range strings.SplitSeq(names, ",") {
		policy = strings.TrimSpace(policy)
		if !has(t.policies, policy) { // it was deleted, and MinIO skips it too
			continue
		}
		if !has(t.parsed, policy) {
			list, err := parsePolicy(fmt.Sprintf("the policy %q", policy), t.policies[policy])
			if err != nil {
				return nil, fmt.Errorf("its policy %q cannot be read: %w", policy, err)
			}
			t.parsed[policy] = list
		}
		all = append(all, t.parsed[policy]...)
	}
	return &identity{name: name, parent: name, lists: [][]*statement{all}}, nil
}

func (t *translator) serviceAccount(name, root string, now time.Time) (who *identity, err error) {
	a := t.accounts[name]
	expires := a.Expiration.Unix() > 0
	switch {
	case !isEnabled(a.Status), expires && a.Expiration.Before(now):
		return nil, errInactive
	case has(t.users, a.Parent):
		who, err = t.user(a.Parent)
	case a.Parent == root && root != "":
		everything := &statement{Effect: "Allow", Action: texts{"s3:*"}, Resource: texts{"*"}, actions: actionsWhere(func(action) bool { return true })}
		who = &identity{parent: root, lists: [][]*statement{{everything}}}
	default:
		err = fmt.Errorf("its parent %q is not in the export: it belongs to LDAP or OpenID Connect, or is a root user whose key the import does not use", a.Parent)
	}
	switch {
	case err != nil:
		return nil, err
	case expires:
		return nil, fmt.Errorf("it expires on %s, and access keys here do not", a.Expiration.UTC().Format(time.DateOnly))
	}
	who.name = name
	var own []*statement
	if len(a.Policy) > 0 {
		if own, err = parsePolicy("its own policy", a.Policy); err != nil {
			return nil, fmt.Errorf("its own policy cannot be read: %w", err)
		}
	}
	if len(own) > 0 || a.Claims.Kind != "inherited-policy" {
		who.lists = append(who.lists, own)
	}
	return who, nil
}

// each reports whether every list has an Allow of some kind.
func (who *identity) each(kind func(*statement) bool) bool {
	return !slices.ContainsFunc(who.lists, func(list []*statement) bool {
		return !slices.ContainsFunc(list, func(s *statement) bool { return s.allows() && kind(s) })
	})
}

func administers(s *statement) bool {
	return slices.ContainsFunc(s.Action, func(a string) bool { return strings.HasPrefix(a, "admin:") || a == "*" })
}

func reachesAllBuckets(s *statement) bool {
	return s.actions != 0 && slices.ContainsFunc(s.Resource, func(arn string) bool { return matchesEmpty(strings.TrimPrefix(arn, arnS3)) })
}

// createsBuckets is false if the identity has any Deny: as the owner of a new bucket, it would be free of that.
func (who *identity) createsBuckets() bool {
	denies := slices.ContainsFunc(slices.Concat(who.lists...), func(s *statement) bool { return !s.allows() })
	everything := actionsWhere(func(action) bool { return true })
	return !denies && who.each(func(s *statement) bool {
		return s.names("s3:CreateBucket") && s.actions == everything && reachesAllBuckets(s) && len(s.Condition)+len(s.NotResource) == 0
	})
}

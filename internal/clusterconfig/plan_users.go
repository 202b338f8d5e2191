package clusterconfig

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const locksOut = "it could lock out the user who runs this command: run it as root, or as another administrator"

func (p *planner) addUsersAndProviders() {
	for name := range sorted(p.want.Users) {
		p.add(Change{Subject: subject("user", name), Old: when(has(p.have.Users, name), exists), New: exists, vital: true,
			run: func(ctx context.Context, c *api.Client) error { return c.AddUser(ctx, name) }})
	}
	for name, want := range sorted(p.want.Providers) {
		old := p.have.Providers[name].Settings
		narrowed := old
		want.Settings.MaxSession = cmp.Or(want.Settings.MaxSession, defaultMaxSession)
		narrowed.Audiences = slices.DeleteFunc(slices.Clone(old.Audiences), func(a string) bool { return !slices.Contains(want.Settings.Audiences, a) })
		var take request
		if len(narrowed.Audiences) < len(old.Audiences) && old.ClientSecret != Hidden && (old.ClientID != "" || len(narrowed.Audiences) > 0) && !p.exact {
			take = func(ctx context.Context, c *api.Client) error { return c.SetProvider(ctx, name, narrowed) }
		}
		shown := want.Settings
		configtext.Hide(&old.ClientSecret, &shown.ClientSecret)
		lacks := want.Settings.ClientSecret == Hidden
		before := len(p.Changes)
		p.addUnless(when(lacks, configtext.LacksSecret), Change{Subject: subject("provider", name), Old: configtext.Show(old), New: configtext.Show(shown), vital: true,
			gives: has(p.have.Providers, name), take: take, run: func(ctx context.Context, c *api.Client) error { return c.SetProvider(ctx, name, want.Settings) }})
		if len(p.Changes) > before {
			p.check.Providers = with(p.check.Providers, name, want.Settings)
		}
		if lacks && !has(p.have.Providers, name) {
			delete(p.want.Providers, name)
		}
	}
}

func (p *planner) limits() {
	for _, name := range namesIn(p.have.Limits, p.want.Limits) {
		if provider, _, federated := strings.Cut(name, ":"); federated && !has(p.have.Providers, provider) && !has(p.want.Providers, provider) {
			p.obstacle(subject("user", name), "its limits need its provider")
		} else if has(p.want.Limits, name) || has(p.want.Users, name) || !has(p.have.Users, name) { // otherwise they go with their user
			p.limit(subject("user", name), "", api.LimitsChange{User: name}, p.have.Limits[name], p.want.Limits[name])
		}
	}
}

func (p *planner) limit(subject, prefix string, whose api.LimitsChange, have, want api.Limits) {
	old, wanted := fieldsOf(have), fieldsOf(want)
	for _, name := range namesIn(old, wanted) {
		change := whose
		if has(wanted, name) {
			_ = json.Unmarshal(fmt.Appendf(nil, "{%q:%s}", name, wanted[name]), &change.Set) // it was just encoded
		} else {
			change.Inherit = []string{name}
		}
		c := Change{Subject: subject, Setting: prefix + "limit " + name, Old: string(old[name]), New: string(wanted[name]),
			run: func(ctx context.Context, c *api.Client) error { return c.SetLimits(ctx, change) }}
		closes := c.New == "false" || c.Old == "true" && c.New == ""
		switch {
		case whose.Provider != "" && !(closes && p.keepsRule(whose)): // they need their rule
			c.gives = true
		case name != control.LimitPublic.String():
		case !closes:
			c.gives = true
		case whose.Provider != "" || p.exists(whose.User):
			c.take, c.run = c.run, nil
		}
		p.add(c)
	}
}

// keepsRule reports whether a rule has a role throughout the plan, and so keeps its limits.
func (p *planner) keepsRule(whose api.LimitsChange) bool {
	have, want := ruleWith(p.have.Providers[whose.Provider].Rules, whose.Claims), ruleWith(p.want.Providers[whose.Provider].Rules, whose.Claims)
	return slices.ContainsFunc(namesIn(have.Grants, nil), func(bucket string) bool { return has(want.Grants, bucket) })
}

// exists reports whether the cluster can set a user's limits before any other change.
func (p *planner) exists(user string) bool {
	provider, _, federated := strings.Cut(user, ":")
	return user == api.AllUsers || user == rootUser || has(p.have.Users, user) || federated && has(p.have.Providers, provider)
}

// includesRole reports whether a role allows all that another does. "" is no role.
func includesRole(role, other string) bool {
	return role == other || other == "" || role == "owner" || other == "read" && role != ""
}

// grants adds the changes of a user's roles, or of a rule's.
func (p *planner) grants(whose, prefix string, isCaller bool, have, want map[string]string, grant func(context.Context, *api.Client, api.Grant) error) {
	for _, bucket := range namesIn(have, want) {
		all, old, role := bucket == api.AllBuckets, have[bucket], want[bucket]
		granting := func(role string) request {
			return func(ctx context.Context, c *api.Client) error {
				return grant(ctx, c, api.Grant{Bucket: api.Name(bucket), Role: cmp.Or(role, "none")})
			}
		}
		c := Change{Subject: whose, Setting: prefix + subject("role in", bucket), Old: configtext.Show(old), New: configtext.Show(role),
			Warning: cmp.Or(when(all && role == "owner", "administers this cluster"), when(all && role != "", "reaches every bucket of this cluster")),
			needs:   when(role != "", subject("bucket", bucket)), gives: true}
		switch {
		case includesRole(old, role):
			c.take = granting(role)
		case includesRole(role, old):
			c.run = granting(role)
		default:
			c.take, c.run = granting("read"), granting(role)
		}
		p.addUnless(cmp.Or(when(all && isCaller && old == "owner", locksOut),
			when(!all && !has(p.have.Buckets, bucket) && !has(p.want.Buckets, bucket), "there is no such bucket")), c)
	}
}

func (p *planner) rules() {
	for name, want := range sorted(p.want.Providers) {
		have := p.have.Providers[name]
		p.ruleList(name, false, have.Rules, want.Rules, nil)
		p.ruleList(name, true, have.Arrived, want.Arrived, want.Rules)
	}
}

// ruleList adds the changes of a provider's rules, or of those that have arrived in it. Where one of own has
// the same claims, the limits are that one's.
func (p *planner) ruleList(provider string, arrived bool, have, want, own []Rule) {
	for _, r := range want {
		old := ruleWith(have, r.Claims)
		if ruleWith(own, r.Claims).Claims != nil {
			r.Limits, old.Limits = api.Limits{}, api.Limits{}
		}
		p.rule(provider, arrived, old, r)
	}
	for _, r := range have {
		if ruleWith(want, r.Claims).Claims == nil {
			p.rule(provider, arrived, r, Rule{Claims: r.Claims})
		}
	}
}

func (p *planner) rule(provider string, arrived bool, have, want Rule) {
	whose, prefix := subject("provider", provider), configtext.Show(want.Claims)+": "
	p.grants(whose, prefix, p.signsCallerIn(provider) && !arrived, have.Grants, want.Grants, func(ctx context.Context, c *api.Client, g api.Grant) error {
		return c.SetRule(ctx, provider, api.Rule{Claims: want.Claims, Bucket: g.Bucket, Role: g.Role, Arrived: arrived})
	})
	if p.prune && !slices.ContainsFunc(namesIn(have.Grants, nil), func(bucket string) bool { return has(want.Grants, bucket) }) {
		have.Limits = api.Limits{} // they go with the rule's last role
	}
	if len(want.Grants) > 0 {
		p.limit(whose, prefix, api.LimitsChange{Provider: provider, Claims: want.Claims}, have.Limits, want.Limits)
	}
}

func (p *planner) signsCallerIn(provider string) bool {
	return strings.HasPrefix(p.have.Caller, provider+":")
}

// access adds the changes of the users' roles and keys.
func (p *planner) access() {
	holders, wanted := p.have.holders(), p.want.holders()
	for name, want := range sorted(p.want.Users) {
		have, whose := p.have.Users[name], subject("user", name)
		p.grants(whose, "", name == p.have.Caller, have.Grants, want.Grants,
			func(ctx context.Context, c *api.Client, g api.Grant) error { return c.Grant(ctx, name, g) })
		obstacles := len(p.Obstacles)
		for id, secret := range sorted(want.Keys) {
			p.key(name, holders[id], api.Credentials{AccessKey: id, SecretKey: secret})
		}
		waits := !p.exact && len(p.Obstacles) > obstacles
		reason := cmp.Or(when(name == p.have.Caller, locksOut), when(waits, "it stays until the user has its other keys"))
		for id := range sorted(have.Keys) {
			stays := has(want.Keys, id) || has(wanted, id) && !p.exact // then key moves it, or says why not
			p.addUnless(reason, Change{Subject: whose, Setting: subject("key", id), Old: exists, New: when(stays, exists), take: p.removingKey(name, id, p.exact)})
		}
		p.enable(name)
	}
}

// enable adds the change that disables or enables a user.
func (p *planner) enable(user string) {
	states, disabled := map[bool]string{false: "enabled", true: "disabled"}, p.disabled[user]
	c := Change{Subject: subject("user", user), Old: states[has(p.have.Origin.Disabled, user)], New: states[disabled], gives: true}
	set := func(ctx context.Context, c *api.Client) error {
		return c.ChangeUser(ctx, user, api.UserChange{Disabled: &disabled})
	}
	if disabled {
		c.take = set
	} else {
		c.run = set
	}
	p.addUnless(when(disabled && user == p.have.Caller, locksOut), c)
}

func (p *planner) removingKey(user, id string, forget bool) request {
	return func(ctx context.Context, c *api.Client) error {
		if forget {
			return ignoring(object.KindNotFound, c.DropKey(ctx, user, id))
		}
		return ignoring(object.KindNotFound, c.RemoveKey(ctx, user, id))
	}
}

// holders returns the user of each access key.
func (d *Document) holders() map[string]string {
	holders := map[string]string{}
	for name, u := range d.Users {
		for id := range u.Keys {
			holders[id] = name
		}
	}
	return holders
}

// key gives a user an access key, which holder has now, if anyone.
func (p *planner) key(user, holder string, key api.Credentials) {
	id, old := key.AccessKey, p.have.Users[user].Keys[key.AccessKey]
	removed := p.removed.hasKey(id, key.SecretKey) && old != key.SecretKey
	change := Change{Subject: subject("user", user), Setting: subject("key", id), New: exists, Warning: when(removed, wasRemoved), vital: true, gives: true,
		run: func(ctx context.Context, c *api.Client) error {
			if removed {
				return c.ReviveKey(ctx, user, key)
			}
			return c.ImportKey(ctx, user, key)
		}}
	if holder != "" { // a key that only moves is not removed
		change.take = p.removingKey(holder, id, p.exact || p.have.Users[holder].Keys[id] == key.SecretKey)
	}
	if holder == user && key.SecretKey != "" {
		change.Old, change.New = old, key.SecretKey
		configtext.Hide(&change.Old, &change.New)
		change.Warning = "its clients need the new secret"
	}
	reason := ""
	switch invalid := control.CheckKey(id, key.SecretKey); {
	case key.SecretKey == Hidden:
		reason = configtext.LacksSecret
	case invalid != nil:
		reason = invalid.Error()
	case removed && !p.revive.Has(user) && !p.revive.Has(id):
		reason = "it was removed: " + revivalHint(id)
	case holder == "":
	case p.have.Users[holder].Keys[id] == Hidden:
		reason = "temporary credentials can neither compare nor replace a secret"
	case holder == p.have.Caller:
		reason = locksOut
	case holder != user && (!p.prune || has(p.want.Users[holder].Keys, id)):
		reason = subject("user", holder) + " has that access key"
	}
	before := len(p.Changes)
	p.addUnless(reason, change)
	if len(p.Changes) > before {
		p.check.AccessKeys = append(p.check.AccessKeys, id)
	}
}

func (p *planner) removeUsersAndProviders() {
	waits := when(p.lacksReplacement && !p.exact, "it stays until every key and provider can be added, because one may be its replacement")
	for name := range sorted(p.have.Users) {
		p.addUnless(cmp.Or(when(name == p.have.Caller, locksOut), waits), Change{Subject: subject("user", name),
			Old: exists, New: when(has(p.want.Users, name), exists), take: func(ctx context.Context, c *api.Client) error {
				if p.exact {
					return c.DropUser(ctx, name)
				}
				return c.RemoveUser(ctx, name)
			}})
	}
	for name := range sorted(p.have.Providers) {
		p.addUnless(cmp.Or(when(p.signsCallerIn(name), locksOut), waits), Change{Subject: subject("provider", name),
			Old: exists, New: when(has(p.want.Providers, name), exists),
			take: func(ctx context.Context, c *api.Client) error { return c.RemoveProvider(ctx, name) }})
	}
}

package clusterconfig

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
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
		if !p.prune {
			p.keepOmitted(name, &want.Settings, old)
		}
		shown := want.Settings
		configtext.Hide(&old.ClientSecret, &shown.ClientSecret)
		lacks := want.Settings.ClientSecret == Hidden
		p.addUnless(when(lacks, configtext.LacksSecret), Change{Subject: subject("provider", name), Old: configtext.Show(old), New: configtext.Show(shown), vital: true,
			run: func(ctx context.Context, c *api.Client) error { return c.SetProvider(ctx, name, want.Settings) }})
		if lacks && !has(p.have.Providers, name) {
			delete(p.want.Providers, name)
		}
	}
}

// keepOmitted gives a provider's settings what they lack, because a request replaces them as a whole.
func (p *planner) keepOmitted(provider string, want *api.ProviderSettings, old api.ProviderSettings) {
	had, wanted := fieldsOf(old), fieldsOf(*want)
	for name, value := range sorted(had) {
		if !has(wanted, name) {
			p.Withheld = append(p.Withheld, Change{Subject: subject("provider", provider), Setting: name, Old: exists})
			_ = json.Unmarshal(fmt.Appendf(nil, "{%q:%s}", name, value), want) // it was just encoded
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
		if change.Set = want; !has(wanted, name) {
			change.Inherit = []string{name}
		}
		p.add(Change{Subject: subject, Setting: prefix + "limit " + name, Old: string(old[name]), New: string(wanted[name]),
			run: func(ctx context.Context, c *api.Client) error { return c.SetLimits(ctx, change) }})
	}
}

// grants adds the changes of a user's roles, or of a rule's.
func (p *planner) grants(whose, prefix string, isCaller bool, have, want map[string]string, grant func(context.Context, *api.Client, api.Grant) error) {
	for _, bucket := range namesIn(have, want) {
		all, role := bucket == api.AllBuckets, want[bucket]
		reason := cmp.Or(when(all && isCaller && have[bucket] == "owner", locksOut),
			when(!all && !has(p.have.Buckets, bucket) && !has(p.want.Buckets, bucket), "there is no such bucket"))
		p.addUnless(reason, Change{Subject: whose, Setting: prefix + subject("role in", bucket), Old: configtext.Show(have[bucket]), New: configtext.Show(role),
			Warning: cmp.Or(when(all && role == "owner", "administers this cluster"), when(all && role != "", "reaches every bucket of this cluster")),
			needs:   when(role != "", subject("bucket", bucket)),
			run: func(ctx context.Context, c *api.Client) error {
				return grant(ctx, c, api.Grant{Bucket: api.Name(bucket), Role: cmp.Or(role, "none")})
			}})
	}
}

func (p *planner) rules() {
	for name, want := range sorted(p.want.Providers) {
		have := p.have.Providers[name]
		for _, r := range want.Rules {
			p.rule(name, have.rule(r.Claims), r)
		}
		for _, r := range have.Rules {
			if want.rule(r.Claims).Claims == nil {
				p.rule(name, r, Rule{Claims: r.Claims})
			}
		}
	}
}

// rule adds roles before it removes any, because a rule's limits go with its last role.
func (p *planner) rule(provider string, have, want Rule) {
	whose, prefix := subject("provider", provider), configtext.Show(want.Claims)+": "
	staying, leaving := map[string]string{}, map[string]string{}
	for bucket, role := range have.Grants {
		if has(want.Grants, bucket) {
			staying[bucket] = role
		} else {
			leaving[bucket] = role
		}
	}
	set := func(ctx context.Context, c *api.Client, g api.Grant) error {
		return c.SetRule(ctx, provider, api.Rule{Claims: want.Claims, Bucket: g.Bucket, Role: g.Role})
	}
	p.grants(whose, prefix, p.signsCallerIn(provider), staying, want.Grants, set)
	if len(want.Grants) > 0 {
		p.limit(whose, prefix, api.LimitsChange{Provider: provider, Claims: want.Claims}, have.Limits, want.Limits)
	}
	p.grants(whose, prefix, p.signsCallerIn(provider), leaving, nil, set)
}

func (p *planner) signsCallerIn(provider string) bool {
	return strings.HasPrefix(p.have.Caller, provider+":")
}

// access adds the changes of the users' roles and keys. A key that replaces another works before that ends.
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
		reason := cmp.Or(when(name == p.have.Caller, locksOut), when(len(p.Obstacles) > obstacles, "it stays until the user has its other keys"))
		for id := range sorted(have.Keys) {
			p.addUnless(reason, Change{Subject: whose, Setting: subject("key", id), Old: exists, New: when(has(wanted, id), exists),
				run: func(ctx context.Context, c *api.Client) error { return c.RemoveKey(ctx, name, id) }})
		}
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
	change := Change{Subject: subject("user", user), Setting: subject("key", id), New: exists, vital: true, run: func(ctx context.Context, c *api.Client) error {
		if holder != "" {
			if err := ignoring(object.KindNotFound, c.RemoveKey(ctx, holder, id)); err != nil {
				return err
			}
		}
		return c.ImportKey(ctx, user, key)
	}}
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
	case holder == "":
	case p.have.Users[holder].Keys[id] == Hidden:
		reason = "temporary credentials can neither compare nor replace a secret"
	case holder == p.have.Caller:
		reason = locksOut
	case holder != user && (!p.prune || has(p.want.Users[holder].Keys, id)):
		reason = subject("user", holder) + " has that access key"
	}
	p.addUnless(reason, change)
}

func (p *planner) removeUsersAndProviders() {
	waits := when(p.lacksReplacement, "it stays until every key and provider can be added, because one may be its replacement")
	for name := range sorted(p.have.Users) {
		p.addUnless(cmp.Or(when(name == p.have.Caller, locksOut), waits), Change{Subject: subject("user", name), final: true,
			Old: exists, New: when(has(p.want.Users, name), exists),
			run: func(ctx context.Context, c *api.Client) error { return c.RemoveUser(ctx, name) }})
	}
	for name := range sorted(p.have.Providers) {
		p.addUnless(cmp.Or(when(p.signsCallerIn(name), locksOut), waits), Change{Subject: subject("provider", name), final: true,
			Old: exists, New: when(has(p.want.Providers, name), exists),
			run: func(ctx context.Context, c *api.Client) error { return c.RemoveProvider(ctx, name) }})
	}
}

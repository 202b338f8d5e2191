package clusterconfig

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Change is one difference between a cluster and a document. It shows no secret.
type Change struct {
	Subject string // such as "user ana"
	Setting string // "" for the subject itself
	// Old is "" for an addition, and New for a removal.
	Old, New string
	// Warning says why it deserves a second look.
	Warning string

	// take makes the part that takes access away or stops a deletion, and run the rest. Either may be nil.
	take, run request
	// gives means that run gives access. whole means that it would also do what take does.
	gives, whole bool
	// prepares means that all other changes rely on take, which precedes them.
	prepares bool
	// vital means that if run fails, the later changes of its subject, and those that need that, are not made.
	vital bool
	needs string
}

// request makes a change. It may be repeated.
type request func(context.Context, *api.Client) error

// exists is the value of a change that adds or removes something as a whole.
const exists = configtext.Exists

func (c Change) name() string { return strings.TrimSuffix(c.Subject+": "+c.Setting, ": ") }

// String describes the change in one line, which begins with +, ~ or -.
func (c Change) String() string {
	sign, value := "~ ", c.Old+" -> "+c.New
	if c.Old == "" {
		sign, value = "+ ", c.New
	} else if c.New == "" {
		sign, value = "- ", c.Old
	}
	text := sign + c.name()
	if value != exists {
		text += ": " + value
	}
	if c.Warning != "" {
		text += "  ! " + c.Warning
	}
	return text
}

// Plan has the requests that make a cluster match a document.
type Plan struct {
	Changes []Change
	// Withheld are the removals that were not asked for.
	Withheld []Change
	// Notes say what stays different by design, and Obstacles what stays so although it should not.
	Notes     []string
	Obstacles []Obstacle

	check *api.ConfigurationCheck // has secrets
	// resilient means that a failed run holds up only what depends on it, as a failover needs.
	resilient bool
	unmade    []string // the subjects of the changes that have not been made
}

// Obstacle says why something in a document cannot be applied.
type Obstacle struct{ Subject, Reason string }

func (o Obstacle) String() string { return o.Subject + ": " + o.Reason }

// BucketSubject returns the subject of a bucket's changes.
func BucketSubject(name string) string { return subject("bucket", name) }

// Pending returns the subjects that do not match the document after Apply.
func (p *Plan) Pending() []string {
	subjects := slices.Clone(p.unmade)
	for _, o := range p.Obstacles {
		subjects = append(subjects, o.Subject)
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}

// Revived returns the users who get a key that was removed.
func (p *Plan) Revived() (subjects []string) {
	for _, c := range p.Changes {
		if c.Warning == wasRemoved {
			subjects = append(subjects, c.Subject)
		}
	}
	return subjects
}

// Narrow limits the plan to some subjects, and to the roles of existing users in those that are buckets.
func (p *Plan) Narrow(subjects []string) {
	wanted, missing := map[string]bool{}, map[string]bool{}
	for _, s := range subjects {
		wanted[s] = true
	}
	for _, c := range p.Changes {
		missing[c.Subject] = missing[c.Subject] || c.Setting == "" && c.Old == ""
	}
	p.Changes = slices.DeleteFunc(p.Changes, func(c Change) bool {
		return !wanted[c.Subject] && (!wanted[c.needs] || missing[c.Subject])
	})
	p.Obstacles = slices.DeleteFunc(p.Obstacles, func(o Obstacle) bool { return !wanted[o.Subject] })
	p.Withheld = nil
}

// Lines describes some changes. Buckets with the same change share a line, so that an unusual one stands out.
func Lines(changes []Change) (lines []string) {
	var merged []Change
	index := map[[4]string]int{}
	for _, c := range changes {
		bucket, ofBucket := strings.CutPrefix(c.Subject, "bucket ")
		key := [4]string{c.Setting, c.Old, c.New, c.Warning}
		if i, found := index[key]; ofBucket && found {
			merged[i].Subject += ", " + bucket
			continue
		} else if ofBucket {
			index[key] = len(merged)
		}
		merged = append(merged, c)
	}
	for _, c := range merged {
		lines = append(lines, c.String())
	}
	return lines
}

// Cluster is a cluster's present configuration, as one user has read it. Its Users include the disabled ones.
type Cluster struct {
	*Document
	Caller string
}

// Read returns a cluster's configuration. Its secrets are Hidden unless they are asked for.
func Read(ctx context.Context, client *api.Client, secrets bool) (*Document, error) {
	if !secrets {
		raw, err := client.Configuration(ctx)
		if err != nil {
			return nil, err
		}
		return decode(raw)
	}
	k, _, err := NewKey()
	if err != nil {
		return nil, err
	}
	sealed, err := client.SealedConfiguration(ctx, k.Public)
	if err != nil {
		return nil, err
	}
	return Open(sealed, k)
}

// Inspect reads a cluster in order to change it. Temporary credentials get no secrets.
func Inspect(ctx context.Context, client *api.Client) (Cluster, error) {
	who, err := client.WhoAmI(ctx)
	if err != nil {
		return Cluster{}, err
	}
	d, err := Read(ctx, client, who.Expires.IsZero())
	if err != nil {
		return Cluster{}, err
	}
	if !d.Origin.Remembers {
		return Cluster{}, object.Errorf(object.KindVersion, "the cluster is too old for this program: upgrade all its nodes to 0.5.0 or later, "+
			"and run 'bucketdb cluster upgrade finish' if it has come from an earlier release")
	}
	for name, u := range d.Origin.Disabled {
		d.Users[name] = u.User
		if u.Limits != (api.Limits{}) {
			d.Limits[name] = u.Limits
		}
	}
	return Cluster{d, who.User}, nil
}

// planner collects a plan's changes.
type planner struct {
	Plan
	have    Cluster
	want    *Document
	prune   bool
	revive  Revival
	removed removals // that the cluster knows
	// exact means that want is another cluster's configuration. What that lacks goes without waiting for
	// a replacement, and is not remembered, because a later one may have it.
	exact bool
	// disabled has the users of want who are to be disabled, or to stay so.
	disabled map[string]bool
	// lacksReplacement says that a vital change has become an obstacle.
	lacksReplacement bool
}

// Options say how a cluster is made to match a file.
type Options struct {
	// Prune removes what the file lacks, but no bucket.
	Prune  bool
	Revive Revival
}

// Compare returns the plan that makes the cluster match a document, or why that is invalid.
func (c Cluster) Compare(want *Document, o Options) (*Plan, error) {
	if err := errors.Join(c.validate(want, o.Prune), o.Revive.Check(want, false)); err != nil {
		return nil, err
	}
	p := &planner{have: c, want: want.Clone(), prune: o.Prune, revive: o.Revive, removed: removalsOf(c.Origin.Removed), disabled: map[string]bool{}}
	p.want.revealSecrets(c.Clone().HideSecrets())
	if err := p.keepOmitted(); err != nil {
		return nil, err
	}
	p.remember(p.learn(want.Origin.Removed, want))
	for name, u := range sorted(p.want.Users) {
		switch {
		case p.revive.includes(name, u):
		case p.removed.hasUser(name, u):
			p.obstacle(subject("user", name), "it was removed: "+revivalHint(name))
			p.leaveUser(name)
		case has(c.Origin.Disabled, name):
			p.obstacle(subject("user", name), "a promotion has disabled it: "+revivalHint(name))
			p.disabled[name] = true
		}
	}
	for name, provider := range p.want.Providers {
		p.want.Providers[name] = besideArrived(provider, c.Providers[name])
	}
	for _, name := range namesIn(c.Buckets, nil) {
		if !has(want.Buckets, name) {
			p.note("%s is not in the file, and stays", subject("bucket", name))
		}
	}
	return p.plan(), nil
}

// besideArrived keeps a role that has arrived in an own provider from becoming an own one too, which
// would outlast its end at the other site.
func besideArrived(want, have Provider) Provider {
	for _, r := range want.Rules {
		own, arrived := ruleWith(have.Rules, r.Claims), ruleWith(have.Arrived, r.Claims)
		maps.DeleteFunc(r.Grants, func(bucket, role string) bool { return arrived.Grants[bucket] == role && own.Grants[bucket] != role })
	}
	want.Rules, want.Arrived = slices.DeleteFunc(want.Rules, func(r Rule) bool { return len(r.Grants) == 0 }), have.Arrived
	return want
}

// leaveUser has a user stay as the cluster has it, or does not have it.
func (p *planner) leaveUser(name string) {
	delete(p.want.Users, name)
	delete(p.want.Limits, name)
	if has(p.have.Users, name) {
		p.want.Users[name], p.disabled[name] = p.have.Users[name], has(p.have.Origin.Disabled, name)
	}
	if has(p.have.Limits, name) {
		p.want.Limits[name] = p.have.Limits[name]
	}
}

// plan lists the changes so that limits and policies hold before a key works.
func (p *planner) plan() *Plan {
	p.check = new(api.ConfigurationCheck)
	p.settings()
	p.addUsersAndProviders()
	p.limits()
	for name, b := range sorted(p.want.Buckets) {
		p.bucket(name, b)
	}
	p.rules()
	p.access()
	p.removeUsersAndProviders()
	if len(p.check.Buckets)+len(p.check.Providers)+len(p.check.AccessKeys) == 0 {
		p.check = nil
	}
	return &p.Plan
}

// add adds a change, if it is one.
func (p *planner) add(c Change) {
	switch {
	case c.Old == c.New:
	case c.New == "" && !p.prune:
		p.Withheld = append(p.Withheld, c)
	default:
		p.Changes = append(p.Changes, c)
	}
}

// addUnless adds a change or, if there is a reason against it, an obstacle.
func (p *planner) addUnless(reason string, c Change) {
	if reason == "" || c.Old == c.New || c.New == "" && !p.prune {
		p.add(c)
	} else {
		p.lacksReplacement = p.lacksReplacement || c.vital
		p.obstacle(c.Subject, strings.TrimPrefix(c.Setting+": "+reason, ": "))
	}
}

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

func (p *Plan) obstacle(subject, reason string) {
	p.Obstacles = append(p.Obstacles, Obstacle{subject, reason})
}

// when returns a text if a condition holds, and otherwise "".
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func (p *planner) settings() {
	old, wanted := p.have.Settings, p.want.Settings
	old.Scheme = cmp.Or(old.Scheme, new(object.DefaultScheme.String())) // an export omits the default
	have := fieldsOf(old)
	lower := func(old, wanted *int) bool { return old != nil && wanted != nil && *wanted < *old }
	for name, value := range sorted(fieldsOf(wanted)) {
		warning := when(name == "rf" && lower(old.RF, wanted.RF) || name == "voters" && lower(old.Voters, wanted.Voters), bucketsettings.LowersRedundancy)
		p.add(Change{Subject: "cluster", Setting: name, Old: string(have[name]), New: string(value), Warning: warning, run: func(ctx context.Context, c *api.Client) error {
			_, err := c.Configure(ctx, p.want.Settings) // all of them, because one may be valid only with another
			return err
		}})
	}
}

// fieldsOf returns the fields that are set, by their names in JSON.
func fieldsOf[T api.SettingsChange | api.Limits](value T) (fields map[string]json.RawMessage) {
	raw, _ := json.Marshal(value) // these types have only numbers and strings
	_ = json.Unmarshal(raw, &fields)
	return fields
}

func subject(kind, name string) string { return kind + " " + configtext.Quoted(name) }

// Incomplete returns an error if the plan has obstacles.
func (p *Plan) Incomplete() error {
	if len(p.Obstacles) == 0 {
		return nil
	}
	return errors.New("not all of the configuration can be applied: see the lines that begin with \"cannot\"")
}

func ignoring(kind object.Kind, err error) error {
	if object.IsKind(err, kind) {
		return nil
	}
	return err
}

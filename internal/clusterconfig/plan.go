package clusterconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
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

	run request
	// vital means that if it fails, the later changes of its subject, and those that need that, are not made.
	vital bool
	needs string
	// final means that it is not made after any vital change has failed, which may have been its replacement.
	final bool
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

	unmade []string // the subjects of the changes that Apply has not made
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

// Narrow limits the plan to some subjects, and to the roles of existing users in those that are buckets.
func (p *Plan) Narrow(subjects []string) {
	wanted, missing := map[string]bool{}, map[string]bool{}
	for _, s := range subjects {
		wanted[s] = true
	}
	for _, c := range p.Changes {
		missing[c.Subject] = missing[c.Subject] || c.Setting == "" && c.Old == ""
	}
	p.Changes = slices.DeleteFunc(p.Changes, func(c Change) bool { return !wanted[c.Subject] && (!wanted[c.needs] || missing[c.Subject]) })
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

// Cluster is a cluster's present configuration, as one user has read it.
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
	return Cluster{d, who.User}, err
}

// planner collects a plan's changes, in the order in which they are made.
type planner struct {
	Plan
	have  Cluster
	want  *Document
	prune bool
	// lacksReplacement says that a vital change has become an obstacle.
	lacksReplacement bool
}

// Compare returns the plan that makes the cluster match a document. With prune, that removes what the
// document lacks, but no bucket.
func (c Cluster) Compare(want *Document, prune bool) (*Plan, error) {
	if err := errors.Join(checkCase("user", c.Users, want.Users), checkCase("provider", c.Providers, want.Providers)); err != nil {
		return nil, err
	}
	for name, b := range sorted(want.Buckets) {
		if _, err := policy.Parse([]byte(b.Policy), name); err != nil && b.Policy != "" && b.Policy != c.Buckets[name].Policy {
			return nil, invalid("%s: policy: %v", subject("bucket", name), err)
		}
	}
	p := &planner{have: c, want: want.Clone(), prune: prune}
	p.want.revealSecrets(c.Clone().HideSecrets())
	for _, name := range namesIn(c.Buckets, nil) {
		if !has(want.Buckets, name) {
			p.note("%s is not in the file, and stays", subject("bucket", name))
		}
	}
	return p.plan(), nil
}

// checkCase refuses a name that is probably a misspelling of one that the cluster has.
func checkCase[V any](kind string, have, want map[string]V) error {
	missing := map[string]string{}
	for name := range have {
		if !has(want, name) {
			missing[strings.ToLower(name)] = name
		}
	}
	for name := range sorted(want) {
		if other := missing[strings.ToLower(name)]; other != "" && !has(have, name) {
			return invalid("the file has the %s %q, and the cluster %q: letter case matters, so correct the name, or list both", kind, name, other)
		}
	}
	return nil
}

// plan orders the changes so that limits and policies hold before a key works.
func (p *planner) plan() *Plan {
	p.settings()
	p.addUsersAndProviders()
	p.limits()
	for name, b := range sorted(p.want.Buckets) {
		p.bucket(name, b)
	}
	p.rules()
	p.access()
	p.removeUsersAndProviders()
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
	have := fieldsOf(p.have.Settings)
	for name, value := range sorted(fieldsOf(p.want.Settings)) {
		p.add(Change{Subject: "cluster", Setting: name, Old: string(have[name]), New: string(value), run: func(ctx context.Context, c *api.Client) error {
			_, err := c.Configure(ctx, p.want.Settings) // all of them, because one may be valid only with another
			return err
		}})
	}
}

// fieldsOf returns the fields that are set, by their names in JSON.
func fieldsOf[T api.SettingsChange | api.Limits | api.ProviderSettings](value T) (fields map[string]json.RawMessage) {
	raw, _ := json.Marshal(value) // these types have only numbers and strings
	_ = json.Unmarshal(raw, &fields)
	return fields
}

func subject(kind, name string) string { return kind + " " + configtext.Quoted(name) }

// Apply makes the changes. It continues after one has failed, as long as the cluster responds. It
// returns nil only if all were made. After an error, a new plan has the rest.
func (p *Plan) Apply(ctx context.Context, client *api.Client) error {
	var errs []error
	failed, away := map[string]bool{}, false
	for _, c := range p.Changes {
		if away || failed[c.Subject] || failed[c.needs] || c.final && len(failed) > 0 {
			p.unmade = append(p.unmade, c.Subject)
		} else if err := c.run(ctx, client); err != nil {
			if p.unmade, errs = append(p.unmade, c.Subject), append(errs, fmt.Errorf("%s: %w", c.name(), err)); c.vital {
				failed[c.Subject] = true
			}
			_, err = client.ClusterSettings(ctx)
			away = err != nil
		}
	}
	if errs != nil {
		return fmt.Errorf("%d of %d changes were not made: %w", len(p.unmade), len(p.Changes), errors.Join(errs...))
	}
	return nil
}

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

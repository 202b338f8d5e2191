package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// initialLimits is the flag --initial-limits: NAME=VALUE items, named as the flags of "user limit".
type initialLimits struct {
	text   string
	limits control.Limits
}

// Set implements pflag.Value.
func (l *initialLimits) Set(text string) error {
	l.text, l.limits = text, control.Limits{}
	for item := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		name, value, _ := strings.Cut(item, "=")
		flags := limitFlags(&api.LimitsChange{})
		i := slices.IndexFunc(flags, func(f *limitFlag) bool { return f.flag == name })
		if i < 0 {
			return fmt.Errorf("there is no limit %q: the names are the flags of 'bucketdb user limit'", name)
		}
		f := flags[i]
		if err := f.Set(value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		switch f.String() {
		case "":
		case "yes", "unlimited":
			l.limits[f.limit] = control.Unlimited
		case "no":
			l.limits[f.limit] = 0
		default:
			l.limits[f.limit] = **f.number
		}
	}
	maps.DeleteFunc(l.limits, func(limit control.Limit, value int64) bool { return value == limit.Unset() }) // as without a default
	return l.limits.Validate()
}

// String implements pflag.Value.
func (l *initialLimits) String() string { return l.text }

// Type implements pflag.Value.
func (l *initialLimits) Type() string { return "LIMITS" }

// ensure makes them the cluster's default, unless it has one.
func (l *initialLimits) ensure(ctx context.Context, node *replication.Node) error {
	if len(l.limits) == 0 {
		return nil
	}
	for {
		users, err := node.UsersNow(ctx)
		if err == nil && len(users.Limits[control.AllUsers].Limits) == 0 {
			err = node.SetLimits(ctx, control.SetLimits{User: control.AllUsers, Set: l.limits})
		}
		if !isTransient(err) || wait.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

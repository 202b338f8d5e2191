package s3import

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file turns a bucket's notifications into a webhook that is off. S3 shows their events and filters, and only the
// configuration of the source's servers has the address.

// notification is an element of a NotificationConfiguration.
type notification struct {
	Queue, Topic, CloudFunction string
	Events                      []string                       `xml:"Event"`
	Filters                     []struct{ Name, Value string } `xml:"Filter>S3Key>FilterRule"`
}

func (n notification) arn() string { return n.Queue + n.Topic + n.CloudFunction }

func (n notification) String() string {
	what := slices.Clone(n.Events)
	for _, f := range n.Filters {
		what = append(what, fmt.Sprintf("%s %q", strings.ToLower(f.Name), f.Value))
	}
	return fmt.Sprintf("the notifications to %q (%s)", n.arn(), strings.Join(what, ", "))
}

// selection returns a webhook that has only the notification's filters and events, and the events that BucketDB does not
// send.
func (n notification) selection() (h api.Webhook, unsent []string) {
	for _, f := range n.Filters {
		if strings.EqualFold(f.Name, "prefix") {
			h.Prefix = strings.TrimRight(f.Value, "*")
		} else {
			h.Suffix = strings.TrimLeft(f.Value, "*")
		}
	}
	for _, event := range n.Events {
		if (&control.Webhook{URL: "http://valid", Events: []string{event}}).Validate() == nil {
			h.Events = append(h.Events, event)
		} else {
			unsent = append(unsent, event)
		}
	}
	return h, unsent
}

// selectsSame reports whether two webhooks get the same events, however they spell them.
func selectsSame(a, b api.Webhook) bool {
	wants := func(h api.Webhook, event string) bool { return (&control.Webhook{Events: h.Events}).Wants(event, "") }
	return a.Prefix == b.Prefix && a.Suffix == b.Suffix &&
		!slices.ContainsFunc(control.WebhookEvents, func(event string) bool { return wants(a, event) != wants(b, event) })
}

var errNoAddress = errors.New("S3 does not show their address: give --minio-config the file of 'mc admin config export', " +
	"or set it with 'bucketdb bucket webhook'")

// webhookFor returns the webhook of a notification, and what its target lacks. c may be nil.
func (c *MinIOConfig) webhookFor(n notification) (h api.Webhook, lacks []string, err error) {
	arn := strings.Split(n.arn(), ":") // arn:minio:sqs:REGION:NAME:webhook
	if len(arn) != 6 || arn[5] != "webhook" {
		return h, nil, errors.New("BucketDB notifies only webhooks")
	}
	if c == nil || c.targets[arn[4]]["endpoint"] == "" {
		return h, nil, errNoAddress
	}
	target := c.targets[arn[4]]
	token, shown := target["auth_token"]
	h, _ = n.selection()
	h.URL, h.Authorization, h.Off = target["endpoint"], token, true
	if !shown && !c.whole {
		lacks = append(lacks, "their token, if they have one, which only 'mc admin config export' prints")
	}
	if target["client_cert"] != "" {
		lacks = append(lacks, "their client certificate")
	}
	if strings.ContainsAny(h.Prefix+h.Suffix, "*?") {
		return h, nil, errors.New("a filter here has no wildcards")
	}
	return h, lacks, (&control.Webhook{URL: h.URL, Prefix: h.Prefix, Suffix: h.Suffix, Authorization: h.Authorization}).Validate()
}

// applyWebhook imports the first notification that can be carried, with those that differ from it only in their events.
func (s *settingsImport) applyWebhook(ctx context.Context) (err error) {
	want, unknown := &s.theirs.Webhook, false
	for _, n := range s.theirs.notifications {
		selected, unsent := n.selection()
		if unsent != nil && !s.skips(skipUnsentEvents) {
			s.lackSkippable(skipUnsentEvents, "webhook", fmt.Sprintf("%v: BucketDB does not send %s", n, strings.Join(unsent, " or ")))
		}
		if selected.Events == nil { // for a webhook, that would mean all
			continue
		}
		h, lacks, err := s.MinIO.webhookFor(n)
		unknown = unknown || errors.Is(err, errNoAddress)
		switch {
		case errors.Is(err, errNoAddress) && len(s.theirs.notifications) == 1 && s.ours.Webhook.URL != "":
			if selectsSame(selected, s.ours.Webhook) { // an earlier run or an administrator has set it
				continue
			}
			err = errors.New("the webhook here has other events or filters: change them with 'bucketdb bucket webhook'")
		case err != nil:
		case want.URL == "":
			*want = h
		case h.URL == want.URL && h.Authorization == want.Authorization && h.Prefix == want.Prefix && h.Suffix == want.Suffix:
			want.Events = append(want.Events, h.Events...)
		default:
			err = errors.New("a bucket here has one webhook, with one filter")
		}
		if err != nil {
			s.lackSetting("webhook", "%v: %v", n, err)
		} else if lacks != nil {
			s.lackSetting("webhook", "%v arrive without %s", n, strings.Join(lacks, " and "))
		}
	}
	if !unknown || want.URL != "" { // the one that is here may have the unknown address
		slices.Sort(want.Events)
		want.Events = slices.Compact(want.Events)
		err = s.followWebhook(ctx, *want)
	}
	if err == nil && s.ours.Webhook.Off {
		s.printAboutBucket("warning", "webhook: it is off: after the switch, turn it on with 'bucketdb bucket webhook %s --on'", s.target)
	}
	return s.conclude(ctx, "webhook", err)
}

// webhookDigest leaves out whether it is on, and the value of the token, which the readers of the note must not learn.
func webhookDigest(h api.Webhook) string {
	if h.URL == "" {
		return ""
	}
	return fmt.Sprintf("%x", digest(h.URL, slices.Sorted(slices.Values(h.Events)), h.Prefix, h.Suffix, h.Authorized || h.Authorization != "", h.Signed))
}

// followWebhook changes only a webhook that an import has set, and that is still off.
func (s *settingsImport) followWebhook(ctx context.Context, want api.Webhook) error {
	theirs, ours, last := webhookDigest(want), webhookDigest(s.ours.Webhook), s.note.Settings["webhook"]
	switch isCopy := ours == last.Here && (ours == "" || s.ours.Webhook.Off); {
	case isCopy && (theirs != ours || want.Authorization != ""): // no digest shows a new token
		if err := s.write(ctx, rowNamed("webhook"), bucketsettings.Bucket{Webhook: want}); err != nil {
			return err
		}
		s.ours.Webhook = want // also in a dry run
	case theirs == ours:
	case theirs == last.Source:
		return nil // only this side has changed
	default:
		return errChangedHere
	}
	s.remember("webhook", importedValue{theirs, theirs})
	return nil
}

package clusterconfig_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
)

const denyDeletes = `{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::one/*"}`

// withParts runs a test with a bucket and a provider whose settings have several parts. file returns a file
// with some settings of the bucket, or of the provider after "corp: ".
func withParts(t *testing.T, test func(t *testing.T, c cluster, file func(settings string) string)) {
	withCluster(t, func(t *testing.T, c cluster, everything string) {
		issuer := parse(t, everything).Providers["corp"].Settings.Issuer
		file := func(settings string) string {
			if rest, found := strings.CutPrefix(settings, "corp: "); found {
				return fmt.Sprintf("{format: 1, providers: {corp: {settings: {issuer: %q, %s}}}}", issuer, rest)
			}
			return "{format: 1, buckets: {one: {" + settings + "}}}"
		}
		c.apply(c.compare(file("corp: client_id: app, audiences: [a, b], max_session_seconds: 1h"), false))
		c.apply(c.compare(file(`quota: {bytes: 1000, files: 100}, snapshots: {hourly: 2, daily: 30}, tags: {a: b, empty: ""},
  versioning: on, object_lock: {mode: governance, days: 3}, public_access_block: {block_public_acls: true},
  lifecycle: [{id: logs, prefix: log/, days: 30, upload_days: 2}, {id: idle, off: true, days: 9}],
  webhook: {url: "http://127.0.0.1:1/a", off: true, prefix: in/, events: ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"], secret: c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0},
  cors: [{methods: [GET, PUT], origins: ["*"], max_age_seconds: 60}], acl: [{to: ana, permission: READ}],
  policy: '{"Statement":[`+denyDeletes+`]}'`), false))
		test(t, c, file)
	})
}

func TestOmittedPartsStayWithoutPrune(t *testing.T) {
	withParts(t, func(t *testing.T, c cluster, file func(string) string) {
		for _, one := range []struct{ settings, changed, kept string }{
			{"quota: {bytes: 2000}", "bytes: 2000", "files: 100"},
			{"snapshots: {hourly: 5, daily: 0}", "hourly: 5", "daily: 30"},
			{"tags: {a: c}", "a: c", `empty: ""`},
			{"object_lock: {}, versioning: on", "object_lock", "mode: governance"},
			{"public_access_block: {ignore_public_acls: true}", "ignore_public_acls: true", "block_public_acls: true"},
			{`webhook: {url: "http://127.0.0.1:1/a", suffix: .jpg}`, "suffix: .jpg", "secret: c2VjcmV0"},
			{`webhook: {url: "http://127.0.0.1:1/b", secret: (not shown)}`, "1/b\n      off: true", "prefix: in/"},
			{"corp: client_id: other", "client_id: other", "max_session_seconds: 3600"},
		} {
			p := c.compare(file(one.settings), false)
			must(t, p.Apply(t.Context(), c.Client))
			wantAll(t, c.export(), one.changed, one.kept)
			if again := c.compare(file(one.settings), false); len(again.Changes) > 0 {
				t.Errorf("%s changes again: %v", one.settings, again.Changes)
			}
		}
		wantAll(t, fmt.Sprint(c.compare(file("quota: {bytes: 2000}"), false).Withheld), "- bucket one: quota: files")
		wantAll(t, fmt.Sprint(c.validate(file("snapshots: {hourly: 999}"), clusterconfig.Options{})), "in total")
		c.apply(c.compare(file("corp: client_id: other"), true))
		wantAll(t, c.export(), "max_session_seconds: 43200", "not audiences")
		c.apply(c.compare(file("quota: {bytes: 2000}, versioning: on, object_lock: {}"), true))
		wantAll(t, c.export(), "bytes: 2000", "not files", "not governance")
	})
}

func TestListsLoseNothingWithoutPrune(t *testing.T) {
	const logs, idle = "{prefix: log/, days: 30, upload_days: 2}", "{off: true, days: 9}"
	policy := func(old, next string) string {
		return `policy: '{"Statement":` + strings.Replace(denyDeletes, old, next, 1) + `}'`
	}
	withParts(t, func(t *testing.T, c cluster, file func(string) string) {
		for _, settings := range []string{
			"lifecycle: [{prefix: q/, days: 40}]",
			"lifecycle: [" + logs + "]",
			"lifecycle: [{id: logs, prefix: log/, days: 30}, " + idle + "]",
			"lifecycle: [{id: logs, days: 30, upload_days: 2}, " + idle + "]",
			"lifecycle: [" + logs + ", {id: idle, days: 9}]",
			`webhook: {url: "http://127.0.0.1:1/b"}`,
			`webhook: {url: (not shown), events: ["s3:ObjectCreated:*"]}`,
			`cors: [{methods: [GET], origins: ["*"], max_age_seconds: 60}]`,
			`cors: [{methods: [GET, PUT], origins: ["*"]}]`,
			"acl: [{to: bo, permission: READ}]",
			policy("DeleteObject", "PutObject"),
			"corp: audiences: [a]",
		} {
			if err := c.validate(file(settings), clusterconfig.Options{}); !errors.Is(err, clusterconfig.ErrWouldRemove) {
				t.Errorf("%s: %v", settings, err)
			}
			pruned := ", versioning: on" // which object lock needs
			if strings.HasPrefix(settings, "corp") {
				pruned = ""
			}
			must(t, c.validate(file(settings+pruned), clusterconfig.Options{Prune: true}))
		}
		for _, settings := range []string{
			"lifecycle: [{prefix: q/, days: 40}, " + idle + ", {prefix: log/, days: 60, upload_days: 2}]",
			"lifecycle: [{prefix: q/, days: 40}, " + idle + ", {id: logs, prefix: logs/, days: 60, upload_days: 2}]",
			`cors: [{methods: [GET, HEAD, PUT], origins: ["*"], max_age_seconds: 5}]`,
			"acl: [{to: bo, permission: READ}, {to: ana, permission: READ}]",
			policy(`"s3:DeleteObject"`, `["s3:PutObject", "s3:DeleteObject"]`),
			"corp: audiences: [a, b, c]",
		} {
			if p := c.apply(c.compare(file(settings), false)); len(p.Changes) != 1 {
				t.Errorf("%s: %v", settings, p.Changes)
			}
		}
		wantAll(t, c.export(), "id: idle", "id: logs\n        prefix: logs/")

		must(t, bucketsettings.SetHeld(t.Context(), c.Client, "one", []string{"idle"}))
		c.apply(c.compare(strings.Replace(c.export(), "id: idle\n        off: true", "id: idle", 1), false))
		wantAll(t, c.export(), "id: idle\n        days: 9")
	})
}

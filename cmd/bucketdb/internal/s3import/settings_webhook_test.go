package s3import

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// exportedConfig has the forms that MinIO prints. No test here lets a node send to these addresses.
const exportedConfig = `api requests_max=0 cluster_deadline=10s
# audit_webhook enable=off endpoint=http://127.0.0.1:1/audit auth_token=
notify_webhook endpoint=http://127.0.0.1:1/default auth_token=word queue_limit=0 client_cert= comment="an endpoint=x" 
# MINIO_NOTIFY_WEBHOOK_ENABLE_ENV=on
# MINIO_NOTIFY_WEBHOOK_ENDPOINT_ENV=http://127.0.0.1:1/env
notify_webhook:ENV 
# MINIO_NOTIFY_WEBHOOK_ENDPOINT_one=http://127.0.0.1:1/one?a=1&b=2
notify_webhook:one endpoint=http://127.0.0.1:1/overridden auth_token="Basic abc==" client_cert= 
# notify_webhook:tls enable=off endpoint=https://127.0.0.1:1/tls auth_token= client_cert=/cert.pem 
notify_webhook:login endpoint=http://ana:sesame@127.0.0.1:1/ auth_token= 
`

func withConfig(t *testing.T, text string) func(*Options) {
	c, err := ParseMinIOConfig(text)
	if err != nil {
		t.Fatal(err)
	}
	return func(o *Options) { o.MinIO = c }
}

// notifies gives the bucket a notification for each "TARGET EVENT,EVENT [PREFIX]".
func (f *fakeStore) notifies(list ...string) {
	document := ""
	for _, n := range list {
		words := append(strings.Fields(n), "")
		document += fmt.Sprintf("<QueueConfiguration><Queue>arn:minio:sqs::%s</Queue><Event>s3:Object%s</Event><Filter><S3Key><FilterRule><Name>prefix</Name>"+
			"<Value>%s</Value></FilterRule></S3Key></Filter></QueueConfiguration>", words[0], strings.ReplaceAll(words[1], ",", "</Event><Event>s3:Object"), words[2])
	}
	f.settings["notification"] = "<NotificationConfiguration>" + document + "</NotificationConfiguration>"
}

func (f *fakeStore) hasWebhook(want string) {
	f.Helper()
	if got := strings.NewReplacer(`"`, "", "http://127.0.0.1:1", "", `\u0026`, "&").Replace(configtext.Show(f.settingsHere().Webhook)); got != want {
		f.Fatalf("the webhook is %s, want %s", got, want)
	}
}

func TestWebhooksArriveTurnedOff(t *testing.T) {
	node := testnode.New(t)
	const env = "{url:/env,off:true,events:[s3:ObjectCreated:*]}"
	for name, c := range map[string]struct{ notifications, missing, want string }{
		"default": {"_:webhook Created:Put in/*", "", "{url:/default,off:true,events:[s3:ObjectCreated:Put],prefix:in/,authorization:word}"},
		"merged": {"one:webhook Removed:*;one:webhook Created:*", "",
			"{url:/one?a=1&b=2,off:true,events:[s3:ObjectCreated:*,s3:ObjectRemoved:*],authorization:Basic abc==}"},
		"second":      {"ENV:webhook Created:*;one:webhook Removed:*", "has one webhook", env},
		"kafka":       {"one:kafka Removed:*;ENV:webhook Created:*", "notifies only webhooks", env},
		"reads":       {"ENV:webhook Created:*,Accessed:*", "does not send s3:ObjectAccessed:* (skip it with --skip unsent_events)", env},
		"only reads":  {"ENV:webhook Accessed:*", "--skip unsent_events", ""},
		"wildcard":    {"ENV:webhook Created:* a*/", "no wildcards", ""},
		"unknown":     {"other:webhook Created:*", "--minio-config", ""},
		"password":    {"login:webhook Created:*", "user name or password", ""},
		"certificate": {"tls:webhook Created:*", "client certificate", "{url:https://127.0.0.1:1/tls,off:true,events:[s3:ObjectCreated:*]}"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			f.notifies(strings.Split(c.notifications, ";")...)
			for _, dry := range []bool{true, false, false} {
				complete, said := f.run(nil, withConfig(t, exportedConfig), func(o *Options) { o.DryRun = dry })
				if complete != (c.missing == "") || !strings.Contains(said, c.missing) || strings.Contains(said, "sesame") ||
					strings.Contains(said, "'bucketdb bucket webhook "+f.bucket+" --on'") != (c.want != "") {
					t.Fatalf("dry run: %v, complete: %v:\n%s", dry, complete, said)
				}
			}
			f.hasWebhook(c.want)
		})
	}

	t.Run("default events", func(t *testing.T) {
		f := newStore(t, node, "")
		f.notifies("one:webhook Accessed:*", "ENV:webhook Created:*,Accessed:*")
		f.completes("--on", withConfig(t, exportedConfig), skipping("unsent_events"))
		f.hasWebhook(env)
	})

	t.Run("set here", func(t *testing.T) {
		f := newStore(t, node, "")
		f.completes("")
		_, err := f.Client.SetWebhook(t.Context(), f.bucket, api.Webhook{URL: "http://127.0.0.1:1/mine", Prefix: "in/", Off: true})
		f.Check(err)
		for _, other := range []string{"Created:* in/", "Created:*,Removed:Delete in/", "Created:*,Removed:*", "Created:*,Removed:* in/a"} {
			f.notifies("one:webhook " + other)
			f.fails("has other events or filters")
		}
		f.notifies("one:webhook Created:*,Removed:* in/*")
		f.completes("--on")
		f.notifies("one:webhook Created:*,Removed:*,Accessed:* in/")
		f.fails("--skip unsent_events")
		f.completes("", skipping("unsent_events"))
		f.hasWebhook("{url:/mine,off:true,prefix:in/}")
	})

	t.Run("repeated", func(t *testing.T) {
		f, config := newStore(t, node, ""), withConfig(t, exportedConfig)
		f.notifies("_:webhook Created:*")
		f.fails("their token", withConfig(t, "notify_webhook endpoint=http://127.0.0.1:1/default queue_limit=0\r\n"))
		f.completes("--on", config)
		f.completes("--on", withConfig(t, strings.Replace(exportedConfig, "=word", "=new", 1)))
		f.completes("")
		f.hasWebhook("{url:/default,off:true,events:[s3:ObjectCreated:*],authorization:new}")
		f.notifies()
		f.completes("")
		f.hasWebhook("")

		f.notifies("ENV:webhook Created:*")
		f.completes("--on", config)
		on := f.settingsHere().Webhook
		on.Off = false
		_, err := f.Client.SetWebhook(t.Context(), f.bucket, on)
		f.Check(err)
		f.completes("", config)
		f.notifies("ENV:webhook Removed:*")
		f.fails("webhook: "+errChangedHere.Error(), config)
		f.hasWebhook("{url:/env,events:[s3:ObjectCreated:*]}")
	})
}

func FuzzParseMinIOConfig(f *testing.F) {
	f.Add(exportedConfig, "one")
	f.Add(`notify_webhook:a endpoint="http://x/ y" auth_token="Digest a="b""`, "a")
	f.Fuzz(func(t *testing.T, text, name string) {
		c, err := ParseMinIOConfig(text)
		if err != nil {
			return
		}
		h, _, err := c.webhookFor(notification{Queue: "arn:minio:sqs::" + name + ":webhook", Events: []string{"s3:ObjectCreated:*"}})
		if err == nil && (!h.Off || h.URL == "" || !strings.Contains(text, h.URL) || !strings.Contains(text, h.Authorization)) {
			t.Errorf("the webhook is %+v", h)
		}
	})
}

package server

import (
	"context"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// webhookOf is a bucket's webhook as those may see it who may set it, without its secrets; else nil. URLs have secrets in them, too.
func (s bucketAPI) webhookOf(c *gin.Context, b replication.Bucket) *api.Webhook {
	h := s.bucketStore.Webhook(b.Root)
	if h == nil || s.allow(c, auth.Own, auth.Everything) != nil {
		return nil
	}
	return &api.Webhook{URL: h.URL, Events: h.Events, Prefix: h.Prefix, Suffix: h.Suffix, Authorized: h.Authorization != "", Signed: len(h.Secret) > 0}
}

func (s bucketAPI) setWebhook(ctx context.Context, bucket string, in *api.Webhook) error {
	if in.URL == "" {
		return s.bucketStore.SetWebhook(ctx, bucket, nil)
	}
	if in.Authorized && in.Authorization == "" || in.Signed && in.Secret == "" { // who sends back what was shown
		return object.Errorf(object.KindInvalid, "a webhook is replaced as a whole: give its authorization and secret again, or omit \"authorized\" and \"signed\"")
	}
	secret, err := control.ParseWebhookSecret(in.Secret)
	if err != nil {
		return err
	}
	return s.bucketStore.SetWebhook(ctx, bucket, &replication.Webhook{URL: in.URL, Events: in.Events, Prefix: in.Prefix, Suffix: in.Suffix,
		Authorization: in.Authorization, Secret: secret})
}

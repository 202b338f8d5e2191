package users

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkConfiguration is POST /cluster/configuration/check. It reports every refusal, a line each.
func (s *Service) checkConfiguration(c *gin.Context) error {
	var in api.ConfigurationCheck
	if err := s.IO.ReadJSON(c, &in); err != nil {
		return err
	}
	ctx := c.Request.Context()
	users, err := s.Node.UsersNow(ctx)
	if err != nil {
		return err
	}
	var refusals []error
	note := func(kind, name string, err error) {
		if err != nil {
			refusals = append(refusals, object.Errorf(object.KindInvalid, "%s %s: %v", kind, configtext.Quoted(name), err))
		}
	}
	for _, id := range in.AccessKeys {
		note("key", id, rest.Caller(c).CheckPermanent("create an access key"))
		if holder := users.ByKey[id]; holder != nil && holder.Name == control.RootUser {
			note("key", id, errors.New("root has that access key"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(in.Providers)) {
		err := rest.Caller(c).CheckPermanent("set an identity provider")
		if err == nil {
			err = s.checkProvider(ctx, users, name, clusterconfig.ParseProvider(in.Providers[name]))
		}
		note("provider", name, err)
	}
	for _, name := range slices.Sorted(maps.Keys(in.Buckets)) {
		note("bucket", name, s.CheckBucket(ctx, name, in.Buckets[name]))
	}
	if len(refusals) > 0 {
		return object.Errorf(object.KindInvalid, "%v", errors.Join(refusals...))
	}
	return s.IO.NoContent(c, nil)
}

func (s *Service) checkProvider(ctx context.Context, users *control.Users, name string, settings *control.ProviderSettings) error {
	if err := users.CheckIssuer(name, settings.Issuer); err != nil {
		return err
	}
	return s.SignIn.Check(ctx, settings)
}

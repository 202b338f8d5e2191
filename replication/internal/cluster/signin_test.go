package cluster_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useSignIn leaves each change of formats.SignIn in the log.
func useSignIn(t *testing.T, n *Node, bucket object.InodeID) {
	for _, c := range []control.SignIn{
		{Provider: "corp", Settings: &control.ProviderSettings{Issuer: "https://id.example", ClientID: "store", ClientSecret: "secret",
			Audiences: []string{"pods"}, Scopes: []string{"groups"}, DashboardURLs: []string{"https://store.example/"}, MaxSession: time.Hour}},
		{Provider: "corp", Rule: &control.Rule{Claims: []control.Claim{{Name: "sub", Value: "a*"}, {Name: "groups", Value: "staff"}},
			Grant: control.Grant{Bucket: bucket, Role: control.RoleWrite}}},
		{Provider: "gone", Settings: &control.ProviderSettings{Issuer: "https://old.example", ClientID: "store", MaxSession: time.Hour}},
		{Provider: "gone", Remove: true},
		{Revoke: "corp:ana"},
	} {
		Must(t, n.ChangeSignIn(t.Context(), c))
	}
}

func TestSignInSettingsSurviveARestart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		useSignIn(t, n, object.RootInode)
		before, err := n.UsersNow(t.Context())
		Must(t, err)
		Must(t, n.Close())

		n = OpenNode(t, cfg)
		Must(t, n.ChangeSignIn(t.Context(), control.SignIn{}))
		u, err := n.UsersNow(t.Context())
		Must(t, err)
		if len(u.SessionSecret) != control.SessionSecretSize || !bytes.Equal(u.SessionSecret, before.SessionSecret) {
			t.Error("the secret of sessions has changed")
		}
		if p := u.Providers["corp"]; len(u.Providers) != 1 || len(p.Rules) != 1 || u.Revoked["corp:ana"].Generation != before.Generation {
			t.Errorf("providers %+v, revocations %+v", u.Providers, u.Revoked)
		}
	})
}

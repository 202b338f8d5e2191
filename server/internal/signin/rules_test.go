package signin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testissuer"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// allBuckets is a node on which every bucket exists.
type allBuckets struct{ Node }

func (allBuckets) GetAttr(context.Context, object.InodeID) (*object.Inode, error) {
	return &object.Inode{}, nil
}

func TestUnconfirmedClaimsLastForTheLongestSession(t *testing.T) {
	issuer, s := testissuer.Start(t, inject.Env{}), &Service{node: allBuckets{}}
	p := &control.Provider{Settings: control.ProviderSettings{Issuer: issuer.URL, ClientID: testissuer.ClientID}}
	for i, group := range []string{"staff", "admins"} {
		p.Rules = append(p.Rules, control.Rule{Condition: uint64(i + 1), Claims: []control.Claim{{Name: "groups", Value: group}},
			Grant: control.Grant{Bucket: object.RootInode, Role: control.RoleRead}})
	}
	client, err := openid.NewClients(inject.Env{}, time.Now).Of(&p.Settings)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		groups  testissuer.Claims
		partial bool
		age     time.Duration
		want    string
	}{
		{testissuer.Claims{"groups": nil}, true, time.Hour, "[1] confirmed false <nil>"},
		{testissuer.Claims{"groups": nil}, true, control.LongestSession, "sign in again"},
		{testissuer.Claims{"groups": nil}, false, time.Hour, "no rule"},
		{testissuer.Claims{"groups": "guests"}, true, time.Hour, "no rule"},
		{testissuer.Claims{"groups": "admins"}, true, control.LongestSession, "[2] confirmed true <nil>"},
	} {
		token, err := client.Verify(t.Context(), issuer.Token(c.groups))
		if err != nil {
			t.Fatal(err)
		}
		last := admission{Conditions: []uint64{1}, Confirmed: time.Now().Add(-c.age).Unix()}
		a, err := s.admit(t.Context(), p, openid.Grant{Token: token, Partial: c.partial}, last)
		if got := fmt.Sprint(a.Conditions, " confirmed ", a.Confirmed > last.Confirmed, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func (allBuckets) Now() time.Time { return time.Now() }

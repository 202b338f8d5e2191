package control

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func settingsOf(issuer string) *ProviderSettings {
	return &ProviderSettings{Issuer: issuer, ClientID: "store", ClientSecret: "hidden", MaxSession: time.Hour}
}

// withProvider is a cluster of one with the provider "corp".
func withProvider(t *testing.T) (*store, func(object.Kind, SignIn)) {
	s, first := newStore(t), bootstrapOf("n0", 2, 3)
	first.Bootstrap.Node.Versions = Versions{1, formats.SignIn.Protocol()}
	s.ok(first)
	refused := func(kind object.Kind, c SignIn) {
		t.Helper()
		r, err := Apply(s.twin, &Command{SignIn: &c})
		if err != nil || !r.Failed || r.Kind != kind {
			t.Errorf("%+v: %+v, %v; want %v", c, r, err, kind)
		}
		s.users() // the twin is unchanged
	}
	add := SignIn{Provider: "corp", Settings: settingsOf("https://a"), Secret: bytes.Repeat([]byte{1}, SessionSecretSize)}
	refused(object.KindVersion, add)
	s.ok(&Command{RaiseFloor: &Floor{formats.SignIn.Protocol()}})
	s.ok(&Command{SignIn: &add})
	return s, refused
}

func TestSecretIsReplacedOnlyAfterTheUpgrade(t *testing.T) {
	_, refused := withProvider(t) // its floor is that of formats.SignIn
	refused(object.KindVersion, SignIn{RevokeAll: true, Secret: make([]byte, SessionSecretSize)})
}

func TestProviderNameAndIssuerStayTogether(t *testing.T) {
	s, refused := withProvider(t)
	first := s.users().Providers["corp"].Since
	s.ok(&Command{SignIn: &SignIn{Provider: "corp", Remove: true, Secret: make([]byte, SessionSecretSize)}})
	if u := s.users(); len(u.Providers) != 0 || u.SessionSecret[0] != 1 {
		t.Errorf("after the removal: %+v", u)
	}
	if record, _, _ := s.twin.Get(accessKeyOf(accessProvider, "corp")); bytes.Contains(record, []byte("hidden")) {
		t.Error("a removed provider keeps its client secret")
	}
	refused(object.KindExists, SignIn{Provider: "corp", Settings: settingsOf("https://b")})
	refused(object.KindExists, SignIn{Provider: "other", Settings: settingsOf("https://a")})
	refused(object.KindInvalid, SignIn{Provider: "a:b", Settings: settingsOf("https://b")})
	refused(object.KindNotFound, SignIn{Provider: "corp", Remove: true})
	s.ok(&Command{SignIn: &SignIn{Provider: "corp", Settings: settingsOf("https://a")}})
	if again := s.users().Providers["corp"].Since; again <= first {
		t.Errorf("it was added at generation %d, and again at %d", first, again)
	}
}

func TestRulesAreIdentifiedByClaimsAndBucket(t *testing.T) {
	s, refused := withProvider(t)
	staff, verified := Claim{"groups", "staff"}, Claim{"acr", "mfa"}
	rule := func(bucket object.InodeID, role Role, claims ...Claim) SignIn {
		return SignIn{Provider: "corp", Rule: &Rule{Claims: claims, Grant: Grant{Bucket: bucket, Role: role}}}
	}
	for _, c := range []SignIn{rule(7, RoleRead, staff, verified), rule(7, RoleWrite, verified, staff), rule(8, RoleRead, staff, verified),
		rule(7, RoleRead, staff), rule(9, RoleRead, staff), rule(9, RoleNone, staff), {Provider: "corp", Settings: settingsOf("https://a")}} {
		s.ok(&Command{SignIn: &c})
	}
	r := s.users().Providers["corp"].Rules
	if len(r) != 3 || r[0].Grant != (Grant{Bucket: 7, Role: RoleWrite}) || r[0].Condition != r[1].Condition || r[0].Condition == r[2].Condition {
		t.Errorf("the rules are %+v", r)
	}
	refused(object.KindNotFound, rule(9, RoleNone, staff))
	refused(object.KindInvalid, rule(7, RoleRead))
	refused(object.KindInvalid, rule(7, RoleRead, Claim{"email", "*@example.com"}))
	refused(object.KindInvalid, rule(7, RoleRead, Claim{"groups", ""}))
}

func TestRevocationNeedsAUserOrAProvider(t *testing.T) {
	s, refused := withProvider(t)
	for _, user := range []string{"ana", "other:ana", "corp:"} {
		refused(object.KindNotFound, SignIn{Revoke: user})
	}
	s.ok(&Command{SignIn: &SignIn{Revoke: "corp:ana", Now: 5}})
	if u := s.users(); u.Revoked["corp:ana"] != (Revocation{u.Generation, 5}) {
		t.Errorf("generation %d has the revocations %+v", u.Generation, u.Revoked)
	}
	if name := FederatedUser("corp", "a/b *"); name != "corp:a%2Fb%20%2A" || validUser(FederatedUser("corp", "ana")) {
		t.Errorf("a federated user is named %q, or like a local one", name)
	}
}

func TestProviderSettingsAreValidated(t *testing.T) {
	for says, change := range map[string]func(*ProviderSettings){
		"must use https":    func(p *ProviderSettings) { p.Issuer = "http://id.example" },
		"without a user":    func(p *ProviderSettings) { p.Issuer = "https://me:hidden@id.example" },
		"or an audience":    func(p *ProviderSettings) { p.ClientID = "" },
		"end in a slash":    func(p *ProviderSettings) { p.DashboardURLs = []string{"https://store.example"} },
		"only loopback may": func(p *ProviderSettings) { p.DashboardURLs = []string{"http://localhost.example/"} },
		"longest session":   func(p *ProviderSettings) { p.MaxSession = 13 * time.Hour },
	} {
		p := settingsOf("http://127.0.0.1:1")
		if err := p.Validate(); err != nil {
			t.Fatal(err)
		}
		change(p)
		if err := p.Validate(); !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("want %q: %v", says, err)
		}
	}
}

package control

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SignIn changes a provider, revokes sessions, or does neither. It needs formats.SignIn.
type SignIn struct {
	// Secret becomes the secret of temporary credentials, unless there is one.
	Secret []byte `cbor:"1,keyasint,omitempty"`
	// RevokeAll makes Secret replace the present one, which ends every session. It needs
	// formats.SessionReset.
	RevokeAll bool `cbor:"9,keyasint,omitempty"`

	// Provider is the name to which one of Settings, Remove, Rule and NewName applies.
	Provider string            `cbor:"2,keyasint,omitempty"`
	Settings *ProviderSettings `cbor:"3,keyasint,omitempty"` // adds it, or replaces all but its rules
	Remove   bool              `cbor:"4,keyasint,omitempty"`
	Rule     *Rule             `cbor:"5,keyasint,omitempty"` // replaces the rule with its claims and bucket; RoleNone removes that
	// NewName takes over its settings, rules and limits, but no bucket and no session. It needs
	// formats.Standby.
	NewName string `cbor:"8,keyasint,omitempty"`

	Revoke string `cbor:"6,keyasint,omitempty"` // a user's name
	Now    int64  `cbor:"7,keyasint,omitempty"` // the proposer's clock, ns, for Revoke
}

func accessKeyOf(kind byte, name string) []byte { return append([]byte{keyAccess, kind}, name...) }

func (s *change) signIn(c *SignIn) *Result {
	if !s.floor().Has(formats.SignIn) {
		return failf(object.KindVersion, "the cluster does not use protocol version %d yet: upgrade all nodes first", formats.SignIn.Protocol())
	}
	switch {
	case c.RevokeAll && !s.floor().Has(formats.SessionReset):
		return failf(object.KindVersion, "the cluster does not use protocol version %d yet: finish its upgrade first", formats.SessionReset.Protocol())
	case c.RevokeAll && len(c.Secret) != SessionSecretSize:
		return failf(object.KindInvalid, "the secret of temporary credentials has %d bytes", SessionSecretSize)
	}
	users := load(s, usersKey(), decodeUsersRecord)
	if users == nil {
		users = &usersRecord{}
	}
	users.Generation++
	if _, found := s.get(accessKeyOf(accessSecret, "")); (!found || c.RevokeAll) && len(c.Secret) == SessionSecretSize {
		s.store(accessKeyOf(accessSecret, ""), c.Secret)
	}
	result := done()
	switch {
	case c.Settings != nil:
		result = s.setProvider(c.Provider, c.Settings, users.Generation)
	case c.Remove || c.Rule != nil:
		result = s.changeProvider(c)
	case c.NewName != "":
		result = s.renameProvider(c.Provider, c.NewName)
	case c.Revoke != "":
		result = s.revoke(c, users)
	}
	s.store(usersKey(), users)
	return result
}

func (s *change) provider(name string) *Provider {
	return load(s, accessKeyOf(accessProvider, name), func(b []byte) (*Provider, error) { return decodeProvider(name, b) })
}

// providers lists all providers, including removed ones.
func (s *change) providers() (list []*Provider) {
	if s.err != nil {
		return nil
	}
	s.err = s.txn.Ascend([]byte{keyAccess, accessProvider}, []byte{keyAccess, accessProvider + 1}, func(k, v []byte) (bool, error) {
		p, err := decodeProvider(string(k[2:]), v)
		list = append(list, p)
		return true, err
	})
	return list
}

func (s *change) setProvider(name string, settings *ProviderSettings, generation uint64) *Result {
	if err := CheckProviderName(name); err != nil {
		return failed(err)
	}
	p, others := &Provider{}, 0
	for _, known := range s.providers() {
		if err := checkIssuer(name, settings.Issuer, known.Name, known.Settings.Issuer); err != nil {
			return failed(err)
		}
		if known.Name == name {
			p = known
		} else {
			others++
		}
	}
	if others >= MaxProviders {
		return failf(object.KindInvalid, "the cluster has reached its limit of %d providers", MaxProviders)
	}
	if p.Settings = *settings; p.Since == 0 {
		p.Since = generation
	}
	s.store(accessKeyOf(accessProvider, name), p)
	return done()
}

func (s *change) existingProvider(name string) (*Provider, *Result) {
	p := s.provider(name)
	if p == nil || p.Since == 0 {
		return nil, failf(object.KindNotFound, "there is no provider %q: 'bucketdb provider list' lists the providers", name)
	}
	return p, nil
}

func (s *change) changeProvider(c *SignIn) *Result {
	p, bad := s.existingProvider(c.Provider)
	if bad != nil {
		return bad
	}
	if c.Remove {
		p = &Provider{Settings: ProviderSettings{Issuer: p.Settings.Issuer}}
	} else if bad := p.setRule(*c.Rule); bad != nil {
		return bad
	}
	s.store(accessKeyOf(accessProvider, c.Provider), p)
	return done()
}

func (s *change) renameProvider(name, newName string) *Result {
	switch err := CheckProviderName(newName); {
	case err != nil:
		return failed(err)
	case s.provider(name) == nil: // a removed one can be in the way too
		return failf(object.KindNotFound, "there is no provider %q: 'bucketdb provider list' lists the providers", name)
	case s.provider(newName) != nil:
		return failf(object.KindExists, "the name %s belongs to another provider", newName)
	}
	s.move(accessKeyOf(accessProvider, name), accessKeyOf(accessProvider, newName))
	for _, kind := range []byte{accessLimits, accessRevoked} {
		var subjects []string
		prefix := accessKeyOf(kind, name+":")
		err := s.txn.Ascend(prefix, accessKeyOf(kind, name+";"), func(k, _ []byte) (bool, error) { // ';' follows ':'
			subjects = append(subjects, string(k[len(prefix):]))
			return true, nil
		})
		s.err = cmp.Or(s.err, err)
		for _, subject := range subjects {
			s.move(accessKeyOf(kind, name+":"+subject), accessKeyOf(kind, newName+":"+subject))
		}
	}
	return done()
}

func (p *Provider) setRule(r Rule) *Result {
	if err := CheckClaims(r.Claims); err != nil {
		return failed(err)
	}
	if r.Grant.Role > RoleOwner || r.Grant.Bucket == 0 {
		return failf(object.KindInvalid, "a rule needs a bucket and one of the roles none, read, write, owner")
	}
	r.Claims = slices.SortedStableFunc(slices.Values(r.Claims), func(a, b Claim) int { return strings.Compare(a.Name, b.Name) })
	encoded, err := encode(r.Claims)
	if err != nil {
		return failed(err)
	}
	digest := sha256.Sum256(encoded)
	r.Condition = binary.BigEndian.Uint64(digest[:])
	matches := func(old Rule) bool { return old.Condition == r.Condition && old.Grant.Bucket == r.Grant.Bucket }
	i := slices.IndexFunc(p.Rules, func(old Rule) bool { return matches(old) && old.Arrived == r.Arrived })
	switch {
	case r.Grant.Role == RoleNone && !r.Arrived && slices.ContainsFunc(p.Rules, matches): // an administrator means both
		p.Rules = slices.DeleteFunc(p.Rules, matches)
		p.pruneLimits()
	case i >= 0 && r.Grant.Role == RoleNone:
		p.Rules = slices.Delete(p.Rules, i, i+1)
		p.pruneLimits()
	case i >= 0:
		p.Rules[i] = r
	case r.Grant.Role == RoleNone: // a misspelled claim must not look like a withdrawn role
		return failf(object.KindNotFound, "provider %s has no rule with exactly these claims for this bucket: 'bucketdb provider list' lists the rules", p.Name)
	case len(p.Rules) >= MaxRulesOfProvider:
		return failf(object.KindInvalid, "provider %s has %d rules: remove one first", p.Name, len(p.Rules))
	default:
		p.Rules = append(p.Rules, r)
	}
	return nil
}

// maxFederatedUser allows for a subject of 255 bytes, all of them escaped.
const maxFederatedUser = 800

// checkUserName refuses a name that is neither a local user's nor one that a provider could give.
func (s *change) checkUserName(name string) *Result {
	provider, subject, federated := strings.Cut(name, ":")
	if !federated {
		if _, bad := s.existing(name); bad != nil {
			return bad
		}
	} else if s.provider(provider) == nil || subject == "" || len(name) > maxFederatedUser {
		return failf(object.KindNotFound, "%.100q is not PROVIDER:SUBJECT with the name of a provider", name)
	}
	return nil
}

func (s *change) revoke(c *SignIn, users *usersRecord) *Result {
	if bad := s.checkUserName(c.Revoke); bad != nil {
		return bad
	}
	key := accessKeyOf(accessRevoked, c.Revoke)
	if _, found := s.get(key); !found {
		if users.Revocations++; users.Revocations > MaxUsers {
			return failf(object.KindInvalid, "the cluster has revoked the sessions of %d users, which is its limit: remove the key or the provider instead", MaxUsers)
		}
	}
	s.store(key, Revocation{Generation: users.Generation, Time: c.Now})
	return done()
}

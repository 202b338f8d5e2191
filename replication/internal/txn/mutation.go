package txn

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Mutation holds everything that controls one change besides its arguments. The zero value is a
// change that the node makes on its own, with no token and no webhook events.
type Mutation struct {
	// Token makes the change idempotent. Only the entry that commits the change carries it.
	Token types.Token
	// Writer and Retained are for namespace.Command.
	Writer   object.ClientID
	Retained *namespace.Retained
	// Call, if set, is the step of a mount's log that the change applies alone. Its deciding entry and its
	// participants carry it.
	Call *namespace.Call
	// Flush, if set, is the condition of the change.
	Flush *namespace.Flush
	// SameInodes says that every attempt names the same inodes, rather than resolving a path to them.
	SameInodes bool
	// Notices are the webhook events that this entry adds to the outbox.
	Notices []namespace.Notice
	// Event is the webhook event of an object that the change stores; "" is a plain PUT.
	Event string
	// BypassGovernance lets the change override object locks in governance mode.
	BypassGovernance bool
	// AllowsPairs lets the change create a directory beside any file of the same name, as a copy of a
	// bucket must.
	AllowsPairs bool
	// UnderKey, if set, makes a change in place conditional on that key naming the file.
	UnderKey *ObjectKey
	// InVersions marks a change that maintains noncurrent versions. It sees their hidden directory,
	// and no quota refuses it.
	InVersions bool
	// ForRemoval, with InVersions, is for namespace.Birth.
	ForRemoval bool
	// Participants, if set, returns further operations that must commit with the change, which then
	// needs Transact. It is called for each transaction.
	Participants func(context.Context) ([]Operation, error)
	// Prepaid marks a step of an operation whose outcome was checked against the quota as a whole.
	Prepaid bool
	// Spend, if set, is what the change needs of a quota.
	Spend *Spend
	// Admit, if set, is for the namespace.PutDentry of the bucket that the change creates.
	Admit *control.AdmitBucket
	// Within, if set, returns the buckets in which the change has been authorized so far, or nil for all.
	Within func() *namespace.Within

	in      object.InodeID // see In; 0 if any partition may commit it
	fence   object.FenceID // of this attempt; set once every partition refuses earlier ones
	pending *pendingEntries
	via     Resolution
	assumed *assumption // see AssumeOutside
}

// ObjectKey names an object.
type ObjectKey struct{ Bucket, Key string }

// NewSessionToken returns the first token of a new session.
func NewSessionToken() types.Token { return types.Token{Session: types.RandomID(), Seq: 1} }

// Auxiliary returns the mutation for a step that prepares or follows m's commit, and so must use
// neither its token nor its notices.
func (m Mutation) Auxiliary() Mutation {
	return Mutation{Event: m.Event, BypassGovernance: m.BypassGovernance, InVersions: m.InVersions, ForRemoval: m.ForRemoval, Prepaid: m.Prepaid}
}

// In returns m for a change that is committed in ino's partition, which then confirms the bucket
// settings. With SameInodes, a retry has to reach only that one, and those of ino's fragments.
func (m Mutation) In(ino object.InodeID) Mutation {
	m.in = ino
	return m
}

// Via returns m for an entry that is refused with ErrAgain once its keys lead elsewhere.
func (m Mutation) Via(r Resolution) Mutation {
	m.via = r
	return m
}

// LogToken returns the token as a log entry carries it, or nil if m has none.
func (m Mutation) LogToken() *namespace.Token {
	t := m.Token
	if t.Session.IsZero() {
		return nil
	}
	out := &namespace.Token{Session: t.Session, Seq: t.Seq, Ack: t.Ack}
	if !m.fence.IsZero() {
		out.Fence = m.fence[:]
	}
	return out
}

// Authorized returns the Command.Within of m's entries.
func (m Mutation) Authorized() *namespace.Within {
	if m.Within == nil {
		return nil
	}
	return m.Within()
}

// isRetry reports whether the client may have sent the token before.
func (m Mutation) isRetry() bool { return m.Token.Retry && !m.Token.Session.IsZero() }

// stamp makes cmd the entry that commits m.
func (m Mutation) stamp(cmd *namespace.Command) *namespace.Command {
	cmd.Token, cmd.Within, cmd.Epoch = m.LogToken(), m.Authorized(), earliest(cmd.Epoch, m.via.Epoch)
	cmd.Epoch, cmd.Call, cmd.Flush = earliest(cmd.Epoch, m.assumed.condition()), m.Call, m.Flush
	if cmd.Writer, cmd.Retained = m.Writer, m.Retained; m.Notices != nil && cmd.Names() {
		cmd.Notices = m.Notices
	}
	return cmd
}

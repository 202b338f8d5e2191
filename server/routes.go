package server

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/buckets"
	"github.com/skshohagmiah/bucketdb/server/internal/chunkhint"
	"github.com/skshohagmiah/bucketdb/server/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/internal/delegations"
	"github.com/skshohagmiah/bucketdb/server/internal/dirs"
	"github.com/skshohagmiah/bucketdb/server/internal/events"
	"github.com/skshohagmiah/bucketdb/server/internal/files"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/history"
	"github.com/skshohagmiah/bucketdb/server/internal/invitations"
	"github.com/skshohagmiah/bucketdb/server/internal/locks"
	"github.com/skshohagmiah/bucketdb/server/internal/login"
	"github.com/skshohagmiah/bucketdb/server/internal/mirrors"
	"github.com/skshohagmiah/bucketdb/server/internal/monitor"
	"github.com/skshohagmiah/bucketdb/server/internal/objects"
	"github.com/skshohagmiah/bucketdb/server/internal/permissions"
	"github.com/skshohagmiah/bucketdb/server/internal/records"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/signin"
	"github.com/skshohagmiah/bucketdb/server/internal/snapshots"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/usage"
	"github.com/skshohagmiah/bucketdb/server/internal/users"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// families are the packages that serve routes. Their routes are declared before the node exists,
// and no request reaches them until Attach has set their fields.
type families struct {
	objects     objects.Service
	buckets     buckets.Service
	snapshots   snapshots.Service
	history     history.Service
	permissions permissions.Service
	mirrors     mirrors.Service
	files       files.Service
	dirs        dirs.Service
	locks       locks.Service
	delegations delegations.Service
	events      events.Service
	cluster     cluster.Service
	users       users.Service
	invitations invitations.Service
	usage       usage.Service
	login       login.Service
}

// Attach gives a server that was created without a node the one that it serves. Call it once.
func (s *Server) Attach(node *replication.Node) {
	if !s.attached.Load() {
		s.AttachForUpgrade(node)
	}
	s.monitor.Registry.MustRegister(&usage.Collector{Node: node})
	s.serving.Store(true)
}

// upgradeRoutes are those of a node that waits for the upgrade of an older store.
var upgradeRoutes = []string{
	"GET /cluster", "GET /cluster/nodes", "GET /cluster/partitions", "GET /cluster/settings", "DELETE /cluster/nodes/:node",
	"GET /metrics", "GET /diagnosis",
	"GET /cluster/upgrade", "POST /cluster/upgrade/finish", "PUT /cluster/upgrade/hold", "DELETE /cluster/upgrade/hold",
}

// AttachForUpgrade serves only the upgradeRoutes, until Attach. See replication.WithAdministration.
func (s *Server) AttachForUpgrade(node *replication.Node) {
	f, keys := &s.families, snapview.Keys{Node: node}
	s.node, s.authority = node, auth.New(node)
	s.clusterID, s.nodeTag = []string{node.ClusterID()}, []string{chunkhint.Tag(node.NodeID())}
	s.guard = &guard.Guard{Authority: s.authority, Keys: keys, RestateSnapshot: f.snapshots.Restate}
	s.scope, s.signIn = scope.New(node, s.guard), signin.New(node, s.opts.Env, s.log)
	builder := records.Builder{Node: node, IO: s.io}

	f.objects = objects.Service{Node: node, IO: s.io, Guard: s.guard, Keys: keys}
	f.buckets = buckets.Service{Node: node, IO: s.io, Guard: s.guard, Forget: s.authority.Forget,
		Lifecycle: buckets.LifecycleCodec(s.opts.Lifecycle), Log: s.log}
	f.snapshots = snapshots.Service{Node: node, IO: s.io, Guard: s.guard, Closing: s.closing, Log: s.log}
	f.permissions = permissions.Service{Node: node, IO: s.io, Guard: s.guard, HasLifecycle: s.opts.Lifecycle.Write != nil}
	f.history = history.Service{Node: node, IO: s.io, Guard: s.guard, Keys: keys}
	f.mirrors = mirrors.Service{Node: node, IO: s.io, Guard: s.guard, Closing: s.closing, Log: s.log}
	f.files = files.Service{Node: node, IO: s.io, Guard: s.guard, Scope: s.scope, Records: builder}
	f.dirs = dirs.Service{Node: node, IO: s.io, Guard: s.guard, Scope: s.scope, Keys: keys, Records: builder}
	f.locks = locks.Service{Node: node, IO: s.io, Closing: s.closing}
	f.delegations = delegations.Service{Node: node, IO: s.io, Scope: s.scope, Keys: keys, Records: builder}
	f.events = events.Service{Node: node, Guard: s.guard, Scope: s.scope, Closing: s.closing}
	f.cluster = cluster.Service{Node: node, IO: s.io, Closing: s.closing}
	f.users = users.Service{Node: node, IO: s.io, Guard: s.guard, SignIn: s.signIn, CheckBucket: f.buckets.Check}
	f.login = login.Service{Node: node, IO: s.io, Authority: s.authority, SignIn: s.signIn}
	f.invitations = invitations.Service{Node: node, IO: s.io, CheckKey: users.CheckGenerated, NodeSecrets: s.opts.NodeSecrets, S3Address: s.opts.S3Address}
	f.usage = usage.Service{Node: node, IO: s.io, Guard: s.guard}
	node.ShareCertificateExpiry(func() replication.CertificateExpiry { return replication.CertificateExpiry(s.certificateExpiry()) })
	node.ShareScheduler(s.admission.Scheduler())
	s.attached.Store(true)
}

// monitoredNode returns the node, or nil while it starts.
func (s *Server) monitoredNode() monitor.Node {
	if !s.serving.Load() {
		return nil
	}
	return s.node
}

// routes declares all routes. The order of the first family's methods is that of the Allow header.
func (s *Server) routes() {
	f := &s.families
	for _, register := range []func(rest.Router){f.objects.Register, f.buckets.Register, f.snapshots.Register, f.history.Register, f.files.Register, f.dirs.Register,
		f.mirrors.Register, f.locks.Register, f.delegations.Register, f.events.Register, f.cluster.Register, f.users.Register, f.invitations.Register,
		f.permissions.Register, f.usage.Register, f.login.Register} {
		register(s.handle)
	}
	s.handle("GET", "/fs/reads", rest.Urgent, rest.Member, s.compact.Upgrade) // a renewal may be waiting for it
	s.handle("GET", "/healthz", rest.Exempt, rest.Public, s.healthz)
	s.handle("GET", "/readyz", rest.Exempt, rest.Public, s.readyz)
	s.handle("GET", "/metrics", rest.Exempt, rest.Read, s.monitor.Page())
	s.handle("GET", "/diagnosis", rest.Exempt, rest.Own, s.monitor.Diagnosis)
	s.handle("GET", "/openapi.json", rest.Exempt, rest.Public, s.openapi)
	s.engine.NoRoute(s.wrap(s.monitor.Route("", "none"), rest.Exempt, s.noRoute))
	s.engine.NoMethod(s.wrap(s.monitor.Route("", "method"), rest.Exempt, s.noMethod))
}

// noRoute responds with 404, but not with KindNotFound, which would mean a missing object.
func (s *Server) noRoute(c *gin.Context) error {
	return s.unsupported(c, http.StatusNotFound, "there is nothing at "+c.Request.URL.EscapedPath())
}

// noMethod responds with 405; gin has set Allow.
func (s *Server) noMethod(c *gin.Context) error {
	return s.unsupported(c, http.StatusMethodNotAllowed,
		fmt.Sprintf("%s is not allowed on %s; use %s", c.Request.Method, c.Request.URL.EscapedPath(), c.Writer.Header().Get("Allow")))
}

func (s *Server) unsupported(c *gin.Context, status int, message string) error {
	kind := object.KindNotSupported
	c.Header(api.HeaderError, kind.String())
	c.Header("Cache-Control", "no-store")
	return s.io.WriteJSON(c, status, api.Problem{Kind: kind.String(), Message: message, Hint: api.Hint(kind), RequestID: c.Writer.Header().Get(api.HeaderRequestID)})
}

// healthz is GET /healthz: the process responds.
func (s *Server) healthz(c *gin.Context) error {
	h := api.Health{Status: "ok", Certificate: s.certificateExpiry()}
	if s.serving.Load() {
		h.FailedDisks, h.FailingMirrors, h.FailingJobs = s.node.FailedDisks(), s.node.FailingMirrors(), len(s.node.FailingJobs())
		h.Metadata = string(s.node.MetadataStatus().State)
		var faults []string
		for _, f := range s.node.Faults() {
			faults = append(faults, f.String())
		}
		h.Faults, h.ClockDoubt = strings.Join(faults, "; "), s.node.ReadClock().Doubt
	}
	return s.io.WriteJSON(c, http.StatusOK, h)
}

// readyz is GET /readyz: the node serves, reaches a majority, has working replicas, and is not about to stop.
func (s *Server) readyz(c *gin.Context) error {
	if s.closing.Err() != nil {
		return object.Errorf(object.KindUnavailable, "the server is shutting down")
	}
	if err := s.starting(c); err != nil {
		return err
	}
	if err := s.node.Ready(); err != nil {
		return object.WithOp(err, "ready", "", "")
	}
	return s.healthz(c)
}

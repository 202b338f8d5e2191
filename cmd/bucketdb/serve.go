package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/diagnose"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/s3"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// limitMemory tells Go's collector from where on to work harder: room for bodies in
// flight and for the rest (the table is in replication/DESIGN.md). Without it the heap
// would double before garbage goes, what a compaction needed included. It is soft: who
// needs more gets it, slowly. GOMEMLIMIT takes its place.
func limitMemory(env lookupEnv, cfg *bucketdb.Config) {
	limitHeap(env, 288<<20+max(cmp.Or(cfg.BufferMemory, replication.DefaultBufferMemory), 2*cfg.ChunkSize))
}

func limitHeap(env lookupEnv, bytes int64) {
	if _, set := env("GOMEMLIMIT"); !set {
		debug.SetMemoryLimit(bytes)
	}
}

// serverFlags are the settings of a node.
type serverFlags struct {
	id, api, http, metadata, compression string
	advertise, secret, secretFile        string
	storage, join, hosts                 []string
	rf, weight                           int
	zone                                 string
	peer                                 bool // the port for other nodes is wanted
	noLeaderLeases                       bool
	bootstrap, allowAnonymous            bool
	requireAuth                          bool
	asks                                 bool // REST requires credentials from everyone
	rootFile, tlsCert, tlsKey, auditFile string
	encryptionKeys                       string
	s3                                   string
	s3Domains                            []string
	root                                 *api.Credentials // given ones
	tlsAuthority                         string
	tlsNames                             []string
	certificate                          certificate         // nil without TLS
	renewing                             *authority.Renewing // the same, if the node issues it
	limits                               initialLimits
	partitions, keyRate                  int
	chunkSize, maxObject, reserve        size
	maxStreams                           int
	maxRequests, maxConnections          int
	buffers                              size
	idle, grace                          time.Duration
	log                                  *diagnose.Log // the end of it, for 'bucketdb diagnose'
	settings                             string        // likewise
	out                                  io.Writer
}

func (a *app) serverCommand() *cobra.Command {
	s := serverFlags{buffers: replication.DefaultBufferMemory, chunkSize: bucketdb.DefaultChunkSize, maxObject: bucketdb.DefaultMaxObjectSize, reserve: bucketdb.DefaultMetadataReserve}
	c := &cobra.Command{
		Use:   "server",
		Short: "Start a node (the default command)",
		Long: `Start a node and serve its API until SIGTERM or Ctrl-C. Requests in flight then finish;
a second signal exits immediately. Acknowledged writes are on disk either way.
SIGHUP reloads the certificate and the root credentials.

  bucketdb -bootstrap=true -id n1
  bucketdb -id n2 -api 127.0.0.1:9081 -http 127.0.0.1:8081 -join 127.0.0.1:8080 -metadata ./n2/metadata -storage ./n2/chunks
  bucketdb server --api 127.0.0.1:9080 --metadata /var/lib/bucketdb/meta --storage /disk1,/disk2`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			s.log, s.settings = diagnose.NewLog(diagnosedLog), settingsText(c.Flags())
			logger, err := a.logger(io.MultiWriter(s.log, a.io.err)) // the second may be closed
			if err != nil {
				return err
			}
			s.peer = s.bootstrap || len(s.join) > 0 || c.Flags().Changed("http")
			s.secret, _ = a.env(envPrefix + "CLUSTER_SECRET")
			if err := s.readRoot(a.env); err != nil {
				return err
			}
			cfg, err := s.config(c.Flags(), logger)
			if err != nil {
				return err
			}
			cfg.Cluster.StateDir = stateDir(a.env)
			limitMemory(a.env, cfg)
			defer startTraces(a.env, logger, "bucketdb", s.id)()
			s.out = a.io.out
			return s.serve(c.Context(), cfg, logger)
		},
	}
	f := c.Flags()
	f.StringVar(&s.id, "id", bucketdb.DefaultNodeID, "`NAME` of this node, unique in its cluster")
	f.StringVar(&s.api, "api", defaultAPI, "listen for clients on this `ADDRESS`")
	f.StringVar(&s.s3, "s3", "", "serve S3 on this `ADDRESS`, such as 127.0.0.1:9000; S3 always requires credentials")
	f.StringSliceVar(&s.s3Domains, "s3-domain", nil, "domain `NAME` for virtual-hosted buckets (BUCKET.NAME), in addition to localhost; comma-separated")
	f.StringVar(&s.http, "http", "127.0.0.1:8080", "listen for other nodes on this `ADDRESS`; the port opens only with this flag, -bootstrap or -join")
	f.StringVar(&s.advertise, "advertise", "", "`HOST` or HOST:PORT where other nodes reach this one, when -http listens on all addresses")
	f.StringSliceVar(&s.join, "join", nil, "`ADDRESS` of a node in the cluster to join; comma-separated. Safe to repeat on restart")
	f.BoolVar(&s.bootstrap, "bootstrap", false, "start a new cluster if the directories are empty (the default without -join)")
	f.StringVar(&s.secretFile, "cluster-secret-file", "", "`FILE` with the cluster's secret; or set BUCKETDB_CLUSTER_SECRET")
	f.IntVar(&s.rf, "rf", 3, "`NUMBER` of replicas of each partition, if this node starts a new cluster")
	f.StringVar(&s.zone, "zone", "", "`NAME` of this node's failure domain, such as its rack, when it starts or joins a cluster; change it later with 'bucketdb cluster zone'")
	f.IntVar(&s.weight, "weight", 100, "`NUMBER` that sets this node's share of the data, relative to 100, when it starts or joins a cluster; change it later with 'bucketdb cluster weight'")
	f.StringSliceVar(&s.storage, "storage", []string{bucketdb.DefaultStoragePath}, "data `DIR`; comma-separated for several disks")
	f.StringVar(&s.metadata, "metadata", bucketdb.DefaultMetadataPath, "`DIR` for names, attributes and the log")
	f.Var(&s.reserve, "metadata-reserve", "refuse new data while the -metadata disk has less than this free; 0 lets the disk fill, which can crash the node")
	f.IntVar(&s.partitions, "partitions", bucketdb.DefaultPartitions, "`NUMBER` of Raft groups of a new cluster; 'bucketdb cluster grow' adds more")
	f.Var(&s.chunkSize, "chunk-size", "split objects into chunks of this size")
	f.Var(&s.maxObject, "max-object-size", "maximum size of one request body")
	f.StringVar(&s.compression, "compression", bucketdb.DefaultCompression, "compression `KIND`: none, snappy or zstd")
	f.BoolVar(&s.noLeaderLeases, "no-leader-leases", false, "ask a majority before every read; set it on all nodes if a clock may stop, as in a paused virtual machine")
	f.BoolVar(&s.requireAuth, "require-auth", false, "require credentials even from this node's own user and root; that is the default off loopback, or when root credentials are given")
	f.BoolVar(&s.allowAnonymous, "allow-anonymous", false, "disable authentication: any user or machine that can reach the node can do everything")
	f.Var(&s.limits, "initial-limits", "default `LIMITS` of users, stored if the cluster has none; named as in 'bucketdb user limit', such as buckets=5,quota=10G,public=no")
	f.IntVar(&s.keyRate, "key-rate", 0, "maximum `NUMBER` of requests per second for each access key on this node; 0 is unlimited")
	f.IntVar(&s.maxRequests, "max-requests", server.DefaultMaxInFlight, "maximum `NUMBER` of concurrent requests; further ones queue by user, and get 503 after 4 s")
	f.IntVar(&s.maxStreams, "max-streams", 0, "maximum `NUMBER` of event streams, and of each kind of long poll; a mount needs one of each; 0 follows --max-requests")
	f.IntVar(&s.maxConnections, "max-connections", server.DefaultMaxConnections, "maximum `NUMBER` of open client connections")
	f.DurationVar(&s.idle, "idle-timeout", server.DefaultIdleTimeout, "abort a request whose client has neither sent nor read for this `TIME`")
	f.Var(&s.buffers, "buffer-memory", "total memory for request bodies; at least two chunks")
	f.StringVar(&s.auditFile, "audit-log", "", "append a line of JSON to `FILE` for each change and each refused request")
	f.StringVar(&s.tlsCert, "tls-cert", "", "`FILE` with the API's PEM certificate, reloaded when it changes; 'bucketdb cert' creates one")
	f.StringVar(&s.tlsKey, "tls-key", "", "`FILE` with the certificate's private key")
	f.StringVar(&s.tlsAuthority, "tls-authority", "", "`DIR` with ca.crt and ca.key, from which the node issues and renews its own certificate; instead of --tls-cert")
	f.StringSliceVar(&s.tlsNames, "tls-name", nil, "further host `NAME` or IP address for the certificate from --tls-authority; comma-separated")
	f.StringVar(&s.encryptionKeys, "encryption-key-file", "", "`FILE` with the master keys for server-side encryption, identical on all nodes and reloaded when it changes; 'bucketdb encryption-key' generates a key")
	f.StringVar(&s.rootFile, "root-credentials-file", "", "`FILE` with the cluster's root credentials; or set BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD (default: generate them)")
	f.StringSliceVar(&s.hosts, "allow-host", nil, "host `NAME` that clients may use for this node, in addition to IP addresses, localhost, -api and -advertise; comma-separated, or '*' for any")
	f.DurationVar(&s.grace, "shutdown-timeout", 30*time.Second, "`TIME` allowed for requests to finish at shutdown")
	return c
}

// config is the library's configuration that the flags describe.
func (s *serverFlags) config(flags *pflag.FlagSet, logger *slog.Logger) (*bucketdb.Config, error) {
	if s.bootstrap && len(s.join) > 0 {
		return nil, cli.Usagef("-bootstrap starts a new cluster and -join joins one: give one of them")
	}
	if s.weight < 1 {
		return nil, cli.Usagef("%s is %d; give 1 or more (to empty a node, use 'bucketdb cluster drain')", originOf(flags.Lookup("weight")), s.weight)
	}
	if len(s.storage) == 0 {
		return nil, cli.Usagef("%s is empty; give at least one directory", originOf(flags.Lookup("storage")))
	}
	// The library takes a zero for its default; a flag that was given one is a mistake.
	for flag, zero := range map[string]bool{"storage": s.storage[0] == "", "metadata": s.metadata == "", "compression": s.compression == "",
		"partitions": s.partitions == 0, "chunk-size": s.chunkSize == 0, "max-object-size": s.maxObject == 0} {
		if zero {
			return nil, cli.Usagef("%s is empty or 0; give a value, or omit it for the default", originOf(flags.Lookup(flag)))
		}
	}
	cfg := &bucketdb.Config{
		ChunkSize: int64(s.chunkSize), MaxObjectSize: int64(s.maxObject), CompressionType: s.compression, BufferMemory: int64(s.buffers),
		StoragePath: s.storage[0], ExtraStoragePaths: s.storage[1:], MetadataPath: s.metadata, MetadataReserve: int64(s.reserve), Partitions: s.partitions, EncryptionKeyFile: s.encryptionKeys,
		Cluster: bucketdb.ClusterConfig{NodeID: s.id, Bootstrap: s.bootstrap, Advertise: s.advertise, Join: s.join,
			Secret: s.secret, SecretFile: s.secretFile, ReplicationFactor: s.rf, Zone: s.zone, Weight: s.weight,
			NoLeaderLeases: s.noLeaderLeases}, Logger: logger,
		LifecycleExpiry: true,
	}
	if s.secretFile != "" {
		cfg.Cluster.Secret = "" // the flag wins over the environment
	}
	if s.peer {
		cfg.Cluster.HTTPAddr = s.http
	}
	if file := flags.Lookup("config"); file != nil && file.Value.String() != "" {
		cfg.Cluster.SettingsDir = filepath.Dir(file.Value.String())
	}
	if s.reserve == 0 {
		cfg.MetadataReserve = -1 // none; 0 is the default there
	}
	if err := cfg.Validate(); err != nil {
		return nil, cli.Usage(withOrigin(err, flags))
	}
	return cfg, nil
}

// stateDir returns the user's directory for what BucketDB keeps outside a store, or "" without a home.
func stateDir(env lookupEnv) string {
	if dir, _ := env("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "bucketdb")
	}
	if home, _ := env("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".local", "state", "bucketdb")
	}
	return ""
}

// configFlags has the flags of the fields with which the errors of bucketdb.Config.Validate begin.
var configFlags = map[string]string{
	"ChunkSize": "chunk-size", "MaxObjectSize": "max-object-size", "Partitions": "partitions", "CompressionType": "compression",
	"Cluster.HTTPAddr": "http", "Cluster.Join": "join", "Cluster.NodeID": "id", "Cluster.Weight": "weight", "Cluster.Zone": "zone",
	"Cluster.ReplicationFactor": "rf",
}

// withOrigin adds to such an error where its value was set.
func withOrigin(err error, flags *pflag.FlagSet) error {
	field, _, _ := strings.Cut(err.Error(), " is ")
	if flag, ok := configFlags[field]; ok {
		return fmt.Errorf("%s: %w", originOf(flags.Lookup(flag)), err)
	}
	return err
}

// serve runs the node until ctx ends. The listener comes first: a port that is
// taken should not cost a start of the store, and who asks a node that waits for
// others is told what it waits for.
func (s *serverFlags) serve(ctx context.Context, cfg *bucketdb.Config, logger *slog.Logger) error {
	outliveTerminal()
	hangups := divertSignals(syscall.SIGHUP)
	ask, err := s.requiresAuth(logger)
	if err != nil {
		return err
	}
	s.asks = ask
	scheme, secure, err := s.tls(logger)
	if err != nil {
		return err
	}
	audit, closeAudit, err := s.audit()
	if err != nil {
		return err
	}
	defer closeAudit()
	ln, err := listen(ctx, s.api, "-api")
	if err != nil {
		return err
	}
	defer ln.Close()
	s3ln, err := s.listenS3(ctx)
	if err != nil {
		return err
	}
	if s3ln != nil {
		defer s3ln.Close()
	}
	start := time.Now()
	cfg.Cluster.Closed = ask
	cfg.Cluster.APIAddr = ln.Addr().String()
	var waiting atomic.Pointer[string]
	cfg.Cluster.Waiting = func(what string) { waiting.Store(&what) }
	var expiry func() api.CertificateExpiry
	if s.certificate != nil {
		expiry = s.certificate.Expiry
	}
	srv, err := server.New(nil, server.Options{Logger: logger, RequireAuth: ask, Rates: auth.NewRates(s.keyRate), TLS: secure, Audit: audit, AllowAnonymous: s.allowAnonymous, MaxObjectSize: cfg.MaxObjectSize, AllowHosts: append(s.hosts, s.api, s.advertise),
		MaxInFlight: s.maxRequests, MaxStreams: cmp.Or(s.maxStreams, s.maxRequests), MaxConnections: s.maxConnections, IdleTimeout: s.idle, CertificateExpiry: expiry,
		NodeSecrets: s.nodeSecrets(), S3Address: addressOf(s3ln),
		Lifecycle: s3.Lifecycle(), Log: s.log, Settings: s.settings, Waiting: func() string { return *cmp.Or(waiting.Load(), new(string)) }})
	if err != nil {
		return err
	}
	served := make(chan error, 2)
	if s3ln != nil {
		gateway := s3.New(srv, s3.Options{Domains: s.s3Domains})
		go func() { served <- gateway.Serve(s3ln) }()
	}
	go func() { served <- srv.Serve(ln) }()
	db, err := bucketdb.Open(replication.WithAdministration(ctx, srv.AttachForUpgrade), cfg)
	if err != nil && ctx.Err() != nil && !object.IsKind(err, object.KindInvalid) { // wrong settings are wrong all the same
		logger.Info("stopped before the store was open", "error", err)
		return s.stop(srv, logger)
	}
	if err != nil {
		return errors.Join(openAdvice(err), s.stop(srv, logger))
	}
	if s.renewing != nil {
		s.renewing.UseClock(db.Node().Now)
	}
	if err := s.limits.ensure(ctx, db.Node()); err != nil {
		return errors.Join(err, s.stop(srv, logger), db.Close())
	}
	endRoot, err := s.provideRoot(ctx, db.Node(), logger)
	if err != nil {
		return errors.Join(err, s.stop(srv, logger), db.Close())
	}
	srv.Metrics().MustRegister(db.LifecycleMetrics()...)
	srv.Attach(db.Node())
	s.announceSecret(db.JoinToken())
	logger.Info("ready", "api", scheme+"://"+ln.Addr().String(), "node", s.id, "metadata", cfg.MetadataPath, "storage", s.storage,
		"version", formats.Release, "took", time.Since(start).Round(time.Millisecond))
	tellSystemd(logger, daemon.SdNotifyReady)
	endReloads := s.reloadOn(ctx, hangups, db.Node(), logger)
	select {
	case err = <-served: // it never ends by itself but by an error
	case <-ctx.Done():
		logger.Info("stopping: waiting for requests in flight", "timeout", s.grace)
		tellSystemd(logger, daemon.SdNotifyStopping)
		err = s.stop(srv, logger)
	}
	endReloads()
	endRoot()
	return errors.Join(err, closeNode(db, cfg.MetadataPath))
}

// tellSystemd tells a state to the service manager, if one has started this process and asked for that (Type=notify).
func tellSystemd(logger *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		logger.Warn("cannot notify the service manager", "state", state, "error", err)
	}
}

// stop lets the requests in flight finish.
func (s *serverFlags) stop(srv *server.Server, logger *slog.Logger) error {
	ctx, cancel := context.WithTimeout(context.Background(), s.grace)
	defer cancel()
	err := srv.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		logger.Warn("requests in flight were cut off", "after", s.grace)
		return nil
	}
	return err
}

// listen takes a port that a flag names.
func listen(ctx context.Context, address, flag string) (net.Listener, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, cli.Advise(err, "Another program listens on %s: stop it, or choose another address with %s.", address, flag)
	case errors.Is(err, os.ErrPermission):
		return nil, cli.Advise(err, "Ports below 1024 need privileges: choose another address with %s.", flag)
	case err != nil:
		return nil, cli.Advise(err, "%s takes an address of this machine and a port up to 65535, such as 127.0.0.1:9080.", flag)
	}
	return ln, nil
}

// openAdvice says what to do about a store that does not open.
func openAdvice(err error) error {
	switch {
	case errors.Is(err, recovery.ErrUnfinished):
		return cli.Advise(err, "The node starts once that command has succeeded.")
	case object.IsKind(err, object.KindBusy):
		return cli.Advise(err, "Another process has this store open: stop it, or give this one other directories with -metadata and -storage.")
	case object.IsKind(err, object.KindVersion):
		return cli.Advise(err, "Run the version of bucketdb that wrote it, or a newer one. No data was changed.")
	case object.IsKind(err, object.KindPermission) && errors.As(err, new(syscall.Errno)): // and not a refusal by other nodes
		return cli.Advise(err, "This user cannot write there. Choose other directories with -metadata and -storage, or run as their owner.")
	case object.IsKind(err, object.KindCorrupt): // whose usual advice is about objects
		return cli.Advise(fmt.Errorf("cannot open the store: %w", err), "Check the disk before you use it again.")
	case errors.Is(err, syscall.ENOTDIR):
		return cli.Advise(err, "A file exists where a directory is needed: choose other directories with -metadata and -storage.")
	case object.IsKind(err, object.KindNoSpace) || strings.Contains(err.Error(), syscall.ENOSPC.Error()): // of some, Badger keeps only the text
		return cli.Advise(err, "Free some space there, or give directories on another disk with -metadata and -storage.")
	}
	return fmt.Errorf("cannot open the store: %w", err)
}

// listenS3 takes the port of the S3 gateway; nil: there is to be none.
func (s *serverFlags) listenS3(ctx context.Context) (net.Listener, error) {
	if s.s3 == "" {
		return nil, nil
	}
	local, err := server.OnLoopback(s.s3)
	if err == nil && !local && s.root != nil {
		err = auth.CheckGuessable(*s.root)
	}
	if err != nil {
		return nil, err
	}
	return listen(ctx, s.s3, "-s3")
}

// addressOf returns the address of a listener, or "" for nil.
func addressOf(ln net.Listener) string {
	if ln == nil {
		return ""
	}
	return ln.Addr().String()
}

// reachable reports whether other machines reach a port that asks for credentials.
func (s *serverFlags) reachable() bool {
	isRemote := func(address string) bool {
		local, err := server.OnLoopback(address)
		return err != nil || !local
	}
	if s.s3 == "" {
		return s.asks && isRemote(s.api)
	}
	return isRemote(s.api) || isRemote(s.s3)
}

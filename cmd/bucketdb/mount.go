//go:build linux

package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

// Of --memory, programMemory is for what Go's collector does not count: above all the program's
// code and constants, about 55 MiB, all of which the kernel may map. The rest is twice
// fs.Options.MemoryBytes. The kernel's requests take 1 MiB each whatever the limit, so near the
// minimum the buffers shrink further, to leave unbufferedMemory.
const (
	defaultMountMemory = 512 << 20
	leastMountMemory   = 128 << 20
	programMemory      = 64 << 20
	unbufferedMemory   = 108 << 20
)

// bufferMemory returns the fs.Options.MemoryBytes for a limit on the whole process.
func bufferMemory(limit int64) int64 { return min((limit-programMemory)/2, limit-unbufferedMemory) }

// mountFlags are the settings of a mount.
type mountFlags struct {
	background, readOnly, noExec, noAtime, noDirAtime, hard, localLocks, directIO, versions bool
	remount, guarded, allowOther, allowSuid, allowDev, noSuid, noDev                        bool
	sync, strictAtime, noSymfollow, noDelegations, syncCreate, writeback, notify, export    bool
	upgrade, noKeeper, takeOver, force                                                      bool
	worker, maxRestarts                                                                     int
	owner, group                                                                            string
	cacheTTL, opTimeout, overwriteDelay                                                     time.Duration
	memory, cacheSize                                                                       size
	logFile, metrics, cacheDir, keeperDir                                                   string
	uids, gids                                                                              []string
}

func (a *app) mountCommand() *cobra.Command {
	m := mountFlags{memory: defaultMountMemory, cacheSize: fs.DefaultCacheBytes}
	c := &cobra.Command{
		Use:   "mount [BUCKET[/PREFIX]] DIR",
		Short: "Mount all buckets, one bucket, or a directory",
		Long: `Mount all buckets, one bucket, or a directory in a bucket on DIR. The mount runs until
Ctrl-C, SIGTERM or 'bucketdb umount DIR'. With --background it returns once the
mount can be used.

  bucketdb mount /mnt/store
  bucketdb mount assets/www /srv/www --endpoint http://n1:9080,http://n2:9080 --background

For /etc/fstab and mount(8), install the .deb or .rpm, or else fuse3 and /usr/local/bin/bucketdb.
Use the generic options of mount(8) and the flags below, repeating endpoint for each node:

  bucketdb:assets  /srv/assets  fuse.bucketdb  endpoint=http://n1:9080,endpoint=http://n2:9080,allow_other,_netdev,nofail  0 0

A mount outlives its process. After a crash, its keeper starts another, which has all unsent
changes. If it cannot recover one, the mount fails every call until you stop its programs and mount
it again. --upgrade hands a running mount to this program, with any flags that are to change, while
programs go on using it:

  bucketdb mount --upgrade /mnt/store --cache-dir /var/cache/bucketdb

The unlisted file .stats in the mounted directory holds the mount's metrics.`,
		Args:              cobra.RangeArgs(1, 2),
		PersistentPreRunE: func(c *cobra.Command, _ []string) error { return a.settleMount(c, &m) },
		RunE:              func(c *cobra.Command, args []string) error { return a.runMount(c, &m, args) },
	}
	a.endpointFlag(c)
	f := c.Flags()
	f.VarP(optionsFlag{c}, "options", "o", "flags in mount(8) syntax: ro,allow_other,endpoint=URL")
	f.BoolVar(&m.background, "background", false, "return once mounted, and run in the background")
	f.StringVar(&m.logFile, "log-file", "", "log `FILE` of a background mount (default: in the user's cache directory)")
	f.BoolVar(&m.readOnly, "read-only", false, "refuse all changes")
	f.BoolVar(&m.noAtime, "no-atime", false, "do not update access times")
	f.BoolVar(&m.noDirAtime, "no-dir-atime", false, "do not update access times of directories")
	f.BoolVar(&m.strictAtime, "strict-atime", false, "update the access time on every read; the page cache is dropped at each open")
	f.BoolVar(&m.sync, "sync", false, "make each write durable before it returns, as with O_SYNC")
	f.BoolVar(&m.noSymfollow, "no-symfollow", false, "do not follow symbolic links")
	f.StringVar(&m.owner, "uid", "", "show all files as owned by this `USER`, a name or an id")
	f.StringVar(&m.group, "gid", "", "show all files as belonging to this `GROUP`")
	f.BoolVar(&m.noExec, "no-exec", false, "do not allow programs to be executed")
	f.BoolVar(&m.allowOther, "allow-other", false, "allow access by other users")
	f.BoolVar(&m.allowSuid, "allow-suid", false, "honor setuid and setgid bits (root only); anyone with write access can become root on this machine")
	f.BoolVar(&m.allowDev, "allow-dev", false, "allow device nodes (root only); anyone with write access can become root on this machine")
	f.BoolVar(&m.noSuid, "no-suid", false, "override --allow-suid, as nosuid in fstab does")
	f.BoolVar(&m.noDev, "no-dev", false, "override --allow-dev, as nodev in fstab does")
	f.BoolVar(&m.remount, "remount", false, "set --read-only, --sync, --no-exec, --no-symfollow, --allow-suid and --allow-dev on the existing mount at DIR, and upgrade it if this program or another flag differs (root only)")
	f.BoolVar(&m.upgrade, "upgrade", false, "hand the running mount at DIR to this program; flags that are not given keep their values")
	f.BoolVar(&m.force, "force", false, "replace a failed mount at DIR even if processes still use it; they then find outdated files")
	f.BoolVar(&m.noKeeper, "no-keeper", false, "run as one process, which can be neither upgraded nor restarted after a crash")
	f.IntVar(&m.maxRestarts, "max-restarts", defaultMaxRestarts, "give the mount up if its process crashes more than `N` times in ten minutes")
	f.StringVar(&m.keeperDir, "keeper-dir", "", "`DIR` for the socket by which --upgrade reaches the mount (default: /run/bucketdb-keepers for root, else /tmp/bucketdb-keepers-UID)")
	f.BoolVar(&m.takeOver, "take-over", false, "replace the keeper of the running mount at DIR, for the CSI driver")
	f.IntVar(&m.worker, keeper.WorkerFlag, 0, "serve for the keeper at this descriptor")
	f.Lookup("take-over").Hidden, f.Lookup(keeper.WorkerFlag).Hidden = true, true
	f.BoolVar(&a.loadBalancer, "load-balancer", false, "the one endpoint leads to several nodes, so connect again when one of them fails")
	f.BoolVar(&m.guarded, "guarded", false, "keep a dead mount beneath this one, for the CSI driver")
	f.Lookup("guarded").Hidden = true
	f.StringSliceVar(&m.uids, "uid-map", nil, "map user IDs: `LOCAL:STORED[:COUNT]`; unmapped IDs appear as nobody")
	f.StringSliceVar(&m.gids, "gid-map", nil, "map group IDs: `LOCAL:STORED[:COUNT]`")
	f.BoolVar(&m.localLocks, "local-locks", false, "keep flock and fcntl locks local to this machine")
	f.BoolVar(&m.noDelegations, "no-delegations", false, "do not cache locks, or directories beyond --cache-ttl; excludes --writeback")
	f.BoolVar(&m.syncCreate, "sync-create", false, "commit each create before it returns; this is the default, and excludes --writeback")
	f.BoolVar(&m.writeback, "writeback", false, "let close and other calls return before they are durable, as on a local disk; only fsync and unmount wait")
	f.BoolVar(&m.directIO, "direct-io", false, "bypass the kernel's page cache")
	f.BoolVar(&m.versions, "versions", false, "show earlier versions of files, read-only, under the unlisted DIR/.versions/NAME/TIME-ID")
	f.BoolVar(&m.notify, "notify", false, "make inotify report the changes of other clients; excludes --read-only")
	f.BoolVar(&m.export, "export", false, "prepare the mount for the kernel's NFS server or Samba; implies --allow-other and --cache-ttl 0, and excludes --writeback")
	f.DurationVar(&m.cacheTTL, "cache-ttl", fs.DefaultCacheTTL, "`TIME` to cache names and attributes without a delegation, and in the kernel; 0 disables that")
	f.DurationVar(&m.opTimeout, "op-timeout", fs.DefaultOpTimeout, "`TIME` after which an operation with no response fails with EIO")
	f.DurationVar(&m.overwriteDelay, "overwrite-delay", fs.DefaultOverwriteDelay, "`TIME` after which overwritten data is flushed without fsync or close")
	f.BoolVar(&m.hard, "hard", false, "wait for the cluster indefinitely, until a signal arrives")
	f.Var(&m.memory, "memory", "limit on resident memory, at least 128MiB; near it, writers wait and readers prefetch less")
	f.StringVar(&m.cacheDir, "cache-dir", "", "cache file content in this local `DIR`; it persists, and mounts can share it")
	f.Var(&m.cacheSize, "cache-size", "size limit of --cache-dir")
	f.StringVar(&m.metrics, "metrics", "", "serve the mount's metrics at http://`ADDR`/metrics, for Prometheus")
	return c
}

func (a *app) runMount(c *cobra.Command, m *mountFlags, args []string) error {
	outliveTerminal()
	defer outliveQuit()()
	switch {
	case m.worker != 0:
		return a.work(c, m, args)
	case m.upgrade && (m.remount || m.noKeeper || m.logFile != ""):
		return cli.Usagef("--upgrade cannot be used with --remount, --no-keeper or --log-file")
	case m.upgrade: // the worker validates the flags, together with those that stay
		return a.upgradeMount(c, m, args)
	}
	o, err := m.validOptions(c.Flags(), args)
	if err != nil {
		return err
	}
	if m.remount {
		if err := fs.Remount(o); err != nil {
			return err
		}
		return a.upgradeMount(c, m, args)
	}
	mounted := func() bool { return false }
	if !isBackground(a.env) && !m.takeOver { // otherwise another process has the user's terminal
		a.warnBeforeMount(o, m.background)
		mounted = a.whileWaiting(o.OpTimeout)
		defer mounted()
		if m.background {
			if err := checkInherited(c.Flags()); err != nil {
				return err
			}
			return a.startBackground(c.Context(), o.Dir, m.logFile)
		}
	}
	if !m.noKeeper {
		return a.keep(c, m, args, o.Dir, mounted)
	}
	target, _ := filepath.EvalSymlinks(o.Dir) // now, because this process must not enter its mount
	withdraw := func() {}
	defer func() { withdraw() }()
	return a.mount(c.Context(), o, m.metrics, func(log *slog.Logger) error {
		withdraw = announceHelper(cmp.Or(target, o.Dir), log)
		if mounted(); isBackground(a.env) {
			return a.detach(o.Dir)
		}
		return nil
	})
}

func (a *app) warnBeforeMount(o fs.Options, background bool) {
	if top, err := fs.MountedAt(o.Dir); err == nil && top == "" {
		a.warnOfFiles(o.Dir)
	}
	if o.Writeback {
		a.warnWithoutHelper()
	}
	if background { // otherwise the log has them
		for _, warning := range o.ExportWarnings() {
			fmt.Fprintln(a.io.err, "bucketdb: warning:", warning)
		}
	}
}

// validOptions is options, once the flags are known to fit together.
func (m *mountFlags) validOptions(flags *pflag.FlagSet, args []string) (o fs.Options, err error) {
	switch {
	case m.hard && flags.Changed("op-timeout"):
		return o, cli.Usagef("--hard and --op-timeout cannot be used together")
	case m.memory < leastMountMemory:
		return o, cli.Usagef("--memory limits the whole process and must be at least %dMiB", leastMountMemory>>20)
	case m.cacheDir == "" && flags.Changed("cache-size"):
		return o, cli.Usagef("--cache-size needs --cache-dir DIR")
	case m.maxRestarts < 0:
		return o, cli.Usagef("--max-restarts must not be negative")
	case m.metrics != "" && !isLoopbackAddress(m.metrics): // nobody is asked for credentials there
		return o, cli.Usagef("--metrics is %q; it must be a loopback address, such as 127.0.0.1:9567", m.metrics)
	}
	if m.export && !flags.Changed("cache-ttl") {
		m.cacheTTL = 0
	}
	return m.options(args)
}

// options are those of package fs, without the backend.
func (m *mountFlags) options(args []string) (fs.Options, error) {
	o := fs.Options{ReadOnly: m.readOnly, NoExec: m.noExec, AllowOther: m.allowOther, LocalLocks: m.localLocks, Versions: m.versions,
		NoDelegations: m.noDelegations, SyncCreate: m.syncCreate, Writeback: m.writeback, Notify: m.notify, Export: m.export,
		Sync: m.sync, StrictAtime: m.strictAtime, NoSymfollow: m.noSymfollow,
		NoAtime: m.noAtime, NoDirAtime: m.noDirAtime, DirectIO: m.directIO, AllowSuid: m.allowSuid && !m.noSuid, AllowDev: m.allowDev && !m.noDev, Dedicated: true, Guarded: m.guarded, Force: m.force,
		CacheTTL: m.cacheTTL, OpTimeout: m.opTimeout, OverwriteDelay: cmp.Or(m.overwriteDelay, time.Nanosecond), MemoryBytes: bufferMemory(int64(m.memory)), CacheBytes: int64(m.cacheSize)}
	if m.hard {
		o.OpTimeout = fs.Forever
	}
	var err error
	if m.cacheDir != "" {
		if o.CacheDir, err = filepath.Abs(m.cacheDir); err != nil {
			return o, err
		}
	}
	if o.UIDs, err = idMap("uid-map", m.uids); err != nil {
		return o, err
	}
	if o.GIDs, err = idMap("gid-map", m.gids); err != nil {
		return o, err
	}
	if o.Owner, err = ownerID("uid", m.owner); err != nil {
		return o, err
	}
	if o.Group, err = ownerID("gid", m.group); err != nil {
		return o, err
	}
	if m.cacheTTL == 0 {
		o.CacheTTL = -1 // its zero means the default
	}
	if len(args) == 2 {
		at, err := remote.Parse(args[0])
		if err != nil {
			return o, err
		}
		o.Bucket, o.Prefix = at.Bucket, strings.Trim(at.Key, "/")
	}
	dir, err := filepath.Abs(args[len(args)-1])
	o.Dir = dir
	return o, err
}

// warnOfFiles tells that a mount will hide what is in its directory.
func (a *app) warnOfFiles(dir string) {
	d, err := os.Open(dir)
	if err != nil {
		return // the mount says why
	}
	defer d.Close()
	if names, err := d.Readdirnames(1); err == nil && len(names) > 0 {
		fmt.Fprintf(a.io.err, "bucketdb: %s is not empty: its contents are hidden until 'bucketdb umount' ends the mount\n", cli.Quote(dir))
	}
}

// whileWaiting says after a moment that no node has answered yet. The returned function ends that.
func (a *app) whileWaiting(limit time.Duration) func() bool {
	return time.AfterFunc(2*time.Second, func() {
		long := "up to " + limit.String()
		if limit == fs.Forever {
			long = "with no timeout"
		}
		fmt.Fprintf(a.io.err, "bucketdb: waiting for a response from %s, %s; is a node running there? Ctrl-C gives up\n", strings.Join(a.endpoints, ", "), long)
	}).Stop
}

// isBackground reports whether this process is the one that --background started.
func isBackground(env lookupEnv) bool {
	_, ok := env(readyEnv)
	return ok
}

// cacheDir is os.UserCacheDir, also without HOME: as systemd starts the helper of a mount.
func cacheDir() (string, error) {
	dir, err := os.UserCacheDir()
	if err == nil {
		return dir, nil
	}
	if me, e := user.Current(); e == nil && filepath.IsAbs(me.HomeDir) {
		return filepath.Join(me.HomeDir, ".cache"), nil
	}
	return "", err
}

// logFileFor is where a mount in the background logs when nothing else is said.
func logFileFor(dir string) (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", cli.Advise(fmt.Errorf("cannot create the mount's log: %w", err), "Name one with --log-file FILE.")
	}
	name := "mount" + strings.ReplaceAll(dir, "/", "-") + ".log"
	if len(name) > 200 {
		name = name[:196] + ".log"
	}
	path := filepath.Join(cache, "bucketdb", name)
	return path, os.MkdirAll(filepath.Dir(path), 0o700)
}

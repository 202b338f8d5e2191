package simulate

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const day, year = 24 * time.Hour, 365 * 24 * time.Hour

// setDate moves all clocks, as if the time had passed.
func (s *site) setDate(ahead time.Duration) {
	for _, n := range s.Nodes {
		n.Host.SetWallClockAhead(ahead)
	}
	if len(s.Nodes) == 1 {
		s.must(s.client.ConfirmClock(s.ctx, time.Now().Add(ahead)))
	}
	time.Sleep(2 * time.Second)
}

func (s *site) wantAfterLifecycle(when string, objects int) {
	s.t.Helper()
	_, err := s.client.RunJob(s.ctx, "lifecycle", "")
	s.must(err)
	time.Sleep(2 * time.Second)
	if got := s.count(); got != objects {
		s.t.Fatalf("%s: %d objects are left, want %d", when, got, objects)
	}
}

func (s *site) putThrough(n *simcluster.Node, bucket, key string) *object.Inode {
	s.t.Helper()
	o, err := n.Store().Put(s.ctx, bucket, key, strings.NewReader("x"), replication.PutOptions{Size: 1})
	s.must(err)
	return o.Inode
}

func (s *site) get(url string, authorize func(*http.Request)) (*http.Response, string) {
	r, err := http.NewRequest("GET", "http://"+url, nil)
	s.must(err)
	if authorize != nil {
		authorize(r)
	}
	resp, err := (&http.Transport{DialContext: sim.Net(s.t).Local.Env().Dial, DisableKeepAlives: true}).RoundTrip(r)
	s.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	s.must(err)
	return resp, string(body)
}

func TestOneWrongClockDeletesAndUnlocksNothing(t *testing.T) {
	secret := transport.NewSecret().Reveal()
	for _, o := range []simcluster.Options{{Nodes: 1}, {Nodes: 2}, {Nodes: 3}} {
		o.Configure = func(c *replication.Config) { c.Secret, c.Partitions = secret, 1 }
		t.Run(fmt.Sprint(o.Nodes, " nodes"), func(t *testing.T) { withSite(t, o, surviveWrongClocks) })
	}
}

func surviveWrongClocks(s *site) {
	box, err := s.client.SetLifecycle(s.ctx, "box", []api.LifecycleRule{{Days: 90}})
	s.must(err)
	_, err = s.client.CreateBucket(s.ctx, "vault", "")
	s.must(err)
	wrong := s.Nodes[0]
	for _, n := range s.Nodes {
		if n.Store().Leads(object.InodeID(box.Root)) {
			wrong = n
		}
	}
	s.must(wrong.Store().SetVersioning(s.ctx, "vault", true))
	s.must(wrong.Store().SetLocks(s.ctx, "vault", replication.Retention{Mode: object.Compliance, Days: 180}))
	var locked []*object.Inode
	write := func() {
		s.putThrough(wrong, "box", fmt.Sprint(len(locked)))
		locked = append(locked, s.putThrough(wrong, "vault", "key"))
	}
	destroy := func(n *object.Inode) error {
		_, err := wrong.Store().DeleteVersion(s.ctx, "vault", "key", wrong.Store().VersionOf(s.ctx, "vault", n))
		return err
	}
	write()
	for _, restart := range []bool{false, true} {
		for _, ahead := range []time.Duration{-year, year, 0} {
			when := fmt.Sprintf("%d days ahead, restarted: %t", ahead/day, restart)
			if restart {
				s.must(wrong.Stop())
			}
			wrong.Host.SetWallClockAhead(ahead)
			if restart {
				wrong.Start()
				s.must(wrong.AwaitStart())
			}
			write()
			for i, n := range locked {
				if err := destroy(n); err == nil || wrong.Store().Relock(s.ctx, n.ID, &object.Retention{}, nil) == nil {
					s.t.Fatalf("%s: version %d is not locked", when, i)
				}
			}
			if off := time.Since(time.Unix(0, locked[len(locked)-1].Ctime)); off > time.Minute || len(s.Nodes) == 3 && off < -time.Minute {
				s.t.Errorf("%s: a new object is %v old", when, off)
			}
			s.wantAfterLifecycle(when, len(locked))
			s.wantClockReport(wrong, ahead)
		}
	}
	s.setDate(2 * year)
	s.wantAfterLifecycle("two years later", 0)
	s.must(destroy(locked[0]))
}

func (s *site) wantClockReport(n *simcluster.Node, ahead time.Duration) {
	s.t.Helper()
	status, err := s.Client(sim.Net(s.t).Local, api.ClientOptions{}, n).Cluster(s.ctx)
	s.must(err)
	text := strings.Join(status.ClockWarnings, "\n")
	if strings.Contains(text, "365 days") != (ahead != 0) || strings.Contains(text, "confirm-clock") != (ahead != 0 && len(s.Nodes) == 1) {
		s.t.Errorf("%v ahead: the status says %q", ahead, text)
	}
	_, metrics := s.get(n.API+"/metrics", nil)
	if strings.Contains(metrics, "\nbucketdb_clock_skew_seconds 0\n") != (ahead == 0) ||
		strings.Contains(metrics, "\nbucketdb_clock_distrusted 1\n") != (ahead != 0 && len(s.Nodes) < 3) {
		s.t.Errorf("%v ahead: the metrics do not match the status %q", ahead, text)
	}
}

func (s *site) signed(root api.Credentials, ahead time.Duration) func(*http.Request) {
	return func(r *http.Request) {
		r.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
		s.must(v4.NewSigner().SignHTTP(s.ctx, aws.Credentials{AccessKeyID: root.AccessKey, SecretAccessKey: root.SecretKey},
			r, sigv4.UnsignedPayload, "s3", "us-east-1", time.Now().Add(ahead)))
	}
}

func TestCredentialsFollowTheTrustedTime(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := &site{t: t, ctx: t.Context(), Cluster: simcluster.Start(t, simcluster.Options{Nodes: 1, S3: true, Server: server.Options{RequireAuth: true}})}
		n, root := s.Nodes[0], s.RootCredentials()
		_, err := n.Store().CreateBucket(s.ctx, "box", "root")
		s.must(err)
		s.putThrough(n, "box", "key")
		want := func(what string, admitted bool, url string, authorize func(*http.Request)) {
			t.Helper()
			resp, body := s.get(url, authorize)
			if date, _ := http.ParseTime(resp.Header.Get("Date")); (resp.StatusCode == 200) != admitted || time.Since(date).Abs() > time.Minute {
				t.Errorf("%s at %v: %s, dated %v: %s", what, n.Host.WallClock(), resp.Status, date, body)
			}
		}
		bearer := func(c api.Credentials, left time.Duration) func(*http.Request) {
			return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+c.Token(time.Now().Add(left))) }
		}
		rest, s3 := n.API+"/objects/box/key", n.S3+"/box/key"
		link := func(ahead time.Duration) string {
			return s3 + "?" + sigv4.Presign("s3", n.S3, "/box/key", root.AccessKey, root.SecretKey, time.Now().Add(ahead), time.Hour).Encode()
		}
		for _, ahead := range []time.Duration{30 * day, -30 * day} {
			n.Host.SetWallClockAhead(ahead)
			want("a link", true, link(0), nil)
			want("a link from the node's machine, unless it may have expired", ahead > 0, link(ahead), nil)
			want("a link of another week", false, link(ahead/2), nil)
			want("a link of another month", false, link(2*ahead), nil)
			want("a signature", true, s3, s.signed(root, 0))
			want("a signature from the node's machine, unless it may have expired", ahead > 0, s3, s.signed(root, ahead))
			want("a signature of another week", false, s3, s.signed(root, ahead/2))
			want("a token", true, rest, bearer(root, time.Hour))
			want("a token from the node's machine, unless it may have expired", ahead > 0, rest, bearer(root, ahead+17*time.Minute))
			want("an expired token", false, rest, bearer(root, -time.Hour))
			k, err := auth.New(n.Store()).AssumeRole(s.ctx, auth.Key{ID: root.AccessKey, Secret: root.SecretKey, User: "root"}, auth.Wish{Life: 3 * time.Second})
			s.must(err)
			session := bearer(api.Credentials{AccessKey: k.ID, SecretKey: k.Secret}, time.Hour)
			want("a session", true, rest, session)
			time.Sleep(3 * time.Second)
			want("an expired session", false, rest, session)
		}
	})
}

func TestScheduleKeepsItsSnapshotsThroughAStartInTheFuture(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		n := s.Nodes[0]
		s.must(n.Store().SetSnapshotSchedule(s.ctx, "box", replication.SnapshotSchedule{Daily: 1}))
		for _, ahead := range []time.Duration{0, year, 0} {
			s.must(n.Stop())
			n.Host.SetWallClockAhead(ahead)
			n.Start()
			s.must(n.AwaitStart())
			time.Sleep(61 * time.Second)
			list, err := n.Store().Snapshots(s.ctx, "box")
			if err != nil || len(list) == 0 || list[0].Created.Sub(time.Now().Truncate(day)) > 90*time.Second {
				s.t.Fatalf("%v ahead: the first snapshot is not among %+v, %v", ahead, list, err)
			}
		}
	})
}

func TestBackupIsDatedByTheCluster(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		s.setDate(-year) // so the client is ahead
		dir, err := backup.Create(s.t.TempDir())
		s.must(err)
		defer dir.Close()
		cluster, err := s.client.Cluster(s.ctx)
		s.must(err)
		configuration, err := dir.SaveConfigurationOf(cluster, []byte("sealed"))
		s.must(err)
		made, _, err := dir.Backup(s.ctx, s.client, "box", backup.Options{})
		if err != nil || !strings.HasPrefix(made.Name, s.Nodes[0].Host.WallClock().UTC().Format("2006")) {
			s.t.Errorf("the backup is %q, %v", made.Name, err)
		}
		if configuration > made.Name {
			s.t.Errorf("the configuration %s does not belong to the backup %s", configuration, made.Name)
		}
	})
}

func TestBackupWithADoubtedDateExpiresNoOther(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		path := s.t.TempDir()
		dir, err := backup.Create(path)
		s.must(err)
		s.setDate(-year)
		for _, ahead := range []time.Duration{-year, 0} { // the node's clock jumps to that of the client
			s.Nodes[0].Host.SetWallClockAhead(ahead)
			_, _, err := dir.Backup(s.ctx, s.client, "box", backup.Options{})
			s.must(err)
		}
		s.must(dir.Close())
		report, err := backup.Forget(s.ctx, path, backup.ForgetOptions{Keep: backup.Policy{Within: 30 * day}})
		if err != nil || len(report.Decisions) != 2 || len(report.Decisions[0].Reasons) == 0 {
			s.t.Errorf("the first backup does not stay: %+v, %v", report.Decisions, err)
		}
	})
}

func TestLifecycleCountsFromTheMoveUnderItsRule(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		n := s.Nodes[0]
		_, err := s.client.CreateBucket(s.ctx, "other", "")
		s.must(err)
		for _, key := range []string{"trash/old", "logs/a", "logs/deep/b", "live/tmp/c", "swapped/d", "trash/swapped/e", "0/file", "linked"} {
			s.putThrough(n, "box", key)
		}
		s.putThrough(n, "other", "dir/f")
		move := func(bucket, from, to string, exchange bool) {
			s.must(n.Store().RenameObject(s.ctx, bucket, from, "box", to, replication.RenameFlags{Exchange: exchange}))
		}
		for i := range 4 { // away from its inode's partition
			move("box", fmt.Sprint(i, "/file"), fmt.Sprint(i+1, "/file"), false)
		}
		s.setDate(100 * day)
		move("box", "logs/", "trash/logs/", false)
		move("box", "live/", "done/", false) // above its rule's prefix
		move("box", "swapped/", "trash/swapped/", true)
		move("other", "dir/", "trash/dir/", false)
		move("box", "4/file", "trash/file", false)
		s.must(n.Store().LinkObject(s.ctx, "box", "linked", "box", "trash/linked"))
		before := s.count()
		_, err = s.client.SetLifecycle(s.ctx, "box", []api.LifecycleRule{{Prefix: "trash/", Days: 30}, {Prefix: "done/tmp/", Days: 30}})
		s.must(err)
		s.setDate(129 * day)
		s.wantAfterLifecycle("29 days after the moves", before-1)
		resp, _ := s.get(n.S3+"/box/trash/logs/deep/b", s.signed(s.RootCredentials(), 129*day))
		if got := resp.Header.Get("X-Amz-Expiration"); !strings.Contains(got, time.Now().UTC().Add(131*day).Format("02 Jan 2006")) {
			s.t.Errorf("S3 announces the expiry %q", got)
		}
		s.setDate(132 * day)
		s.wantAfterLifecycle("32 days after the moves", before-8)
	})
}

func TestMoveUnderAWrongDateMisdatesNoLaterFile(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		store := s.Nodes[0].Store()
		move := func(from, to string) {
			s.must(store.RenameObject(s.ctx, "box", from, "box", to, replication.RenameFlags{}))
		}
		wantToday := func(key string) {
			o, err := store.Stat(s.ctx, "box", key)
			s.must(err)
			page, err := store.List(s.ctx, "box", replication.ListOptions{Prefix: key, Limit: 1})
			s.must(err)
			for _, n := range []*object.Inode{o.Inode, page.Objects[0].Inode} {
				if off := time.Since(time.Unix(0, n.LastModified())); off.Abs() > time.Second {
					t.Errorf("Last-Modified of %s is %v ago", key, off)
				}
				if since := lifecycle.ContentSince(n); time.Until(since) < 29*day {
					t.Errorf("the age of %s counts from %v, which may be before its move", key, since)
				}
			}
		}
		s.putThrough(s.Nodes[0], "box", "top/a/old")
		s.Nodes[0].Host.SetWallClockAhead(30 * day)
		move("top/a/", "top/b/")
		s.Nodes[0].Host.SetWallClockAhead(0)
		time.Sleep(5 * time.Second)
		s.putThrough(s.Nodes[0], "box", "top/b/new")
		wantToday("top/b/new")
		time.Sleep(5 * time.Second)
		move("top/", "other/")
		wantToday("other/b/old")
	})
}

func (s *site) createVault(days int32) {
	store := s.Nodes[0].Store()
	_, err := store.CreateBucket(s.ctx, "vault", "root")
	s.must(err)
	s.must(store.SetVersioning(s.ctx, "vault", true))
	s.must(store.SetLocks(s.ctx, "vault", replication.Retention{Mode: object.Compliance, Days: days}))
}

func TestDoubtDatesNoChangeEarly(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		n, store := s.Nodes[0], s.Nodes[0].Store()
		s.createVault(180)
		_, err := s.client.SetLifecycle(s.ctx, "box", []api.LifecycleRule{{Days: 30}})
		s.must(err)
		s.putThrough(n, "box", "untouched")
		s.putThrough(n, "box", "old")
		plain, locked := s.putThrough(n, "box", "written"), s.putThrough(n, "vault", "key")
		write := func(file *object.Inode) error {
			_, _, err := store.Write(s.ctx, file.ID, 0, strings.NewReader("y"), replication.WriteOptions{Size: 1})
			return err
		}
		n.Host.SetWallClockAhead(year)
		s.must(write(plain))
		s.must(store.RenameObject(s.ctx, "box", "old", "box", "new", replication.RenameFlags{}))
		_, truncated := store.SetAttr(s.ctx, locked.ID, replication.SetAttr{Size: new(int64)})
		_, deleted := store.DeleteVersion(s.ctx, "vault", "key", store.VersionOf(s.ctx, "vault", locked))
		for i, err := range []error{truncated, deleted, write(locked), store.Relock(s.ctx, locked.ID, &object.Retention{}, nil)} {
			if !strings.Contains(fmt.Sprint(err), "the object is locked") {
				s.t.Errorf("change %d of the locked file returned %v", i, err)
			}
		}
		if store.RenameObject(s.ctx, "vault", "key", "vault", "other", replication.RenameFlags{}) == nil {
			s.t.Error("the locked file was renamed")
		}
		s.setDate(year)
		s.wantAfterLifecycle("once the clock is confirmed", 2)
	})
}

func TestNodeWhoseRecordIsAheadServesOrNamesItsDoubt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		o := simcluster.Options{Nodes: 1, S3: true, Server: server.Options{RequireAuth: true}}
		serveBehindTheRecord(&site{t: t, ctx: t.Context(), Cluster: simcluster.Start(t, o)})
	})
}

func serveBehindTheRecord(s *site) {
	n, root := s.Nodes[0], s.RootCredentials()
	s.createVault(1)
	n.Host.SetWallClockAhead(10 * year)
	s.must(n.Store().ConfirmClock(n.Host.WallClock()))
	s.must(n.Stop())
	n.Host.SetWallClockAhead(0)
	n.Start()
	s.must(n.AwaitStart())
	want := func(status int, text, url string, prepare func(*http.Request)) http.Header {
		s.t.Helper()
		resp, body := s.get(url, prepare)
		if resp.StatusCode != status || !strings.Contains(body, text) {
			s.t.Errorf("%s: %s: %s; want %d with %q", url, resp.Status, body, status, text)
		}
		return resp.Header
	}
	signed := func(method string, h http.Header) func(*http.Request) {
		return func(r *http.Request) {
			r.Method, r.Header = method, h
			s.signed(root, 0)(r)
		}
	}
	key := n.S3 + "/vault/key"
	want(200, "confirm-clock", n.API+"/readyz", nil)
	want(401, "confirm-clock", n.API+"/buckets", func(r *http.Request) {
		r.Header.Set("Authorization", "Bearer "+root.Token(time.Now().Add(time.Hour)))
	})
	want(403, "confirm-clock", key+"?"+sigv4.Presign("s3", n.S3, "/vault/key", root.AccessKey, root.SecretKey, time.Now(), time.Hour).Encode(), nil)
	want(503, "confirm-clock", key, signed("PUT", http.Header{}))
	stored := want(200, "", key, signed("PUT", http.Header{"Content-Md5": {"1B2M2Y8AsgTpgAmY7PhCfg=="}, "X-Amz-Object-Lock-Mode": {"COMPLIANCE"},
		"X-Amz-Object-Lock-Retain-Until-Date": {time.Now().Add(30 * day).Format(time.RFC3339)}}))
	want(403, "", key+"?versionId="+stored.Get("X-Amz-Version-Id"), signed("DELETE", http.Header{}))
	want(200, "<Expiration>"+time.Now().UTC().Format("2006-01-02T15"), n.S3+"/", func(r *http.Request) {
		const form = "Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::000000000000:role/root&RoleSessionName=xx&DurationSeconds=900"
		r.Method, r.Body, r.ContentLength = "POST", io.NopCloser(strings.NewReader(form)), int64(len(form))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		s.must(v4.NewSigner().SignHTTP(s.ctx, aws.Credentials{AccessKeyID: root.AccessKey, SecretAccessKey: root.SecretKey},
			r, fmt.Sprintf("%x", sha256.Sum256([]byte(form))), "sts", "us-east-1", time.Now()))
	})
	s.must(n.Store().ConfirmClock(time.Now()))
	if left := time.Until(time.Unix(0, s.putThrough(n, "vault", "key").Retain.Until)); left.Round(time.Hour) != day {
		s.t.Errorf("the successor of a version from the future is locked for %v", left)
	}
}

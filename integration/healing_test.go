package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// fileDamage is one way to damage one kind of file.
type fileDamage struct {
	kind string // see filesByKind
	how  string // flipped, truncated or removed
	when string // running or stopped
}

// filesByKind groups the files of a node by their paths without numbers, such as metadata.wal.N.wal.
func filesByKind(t testing.TB, n *harness.Node) map[string][]string {
	t.Helper()
	numbers := regexp.MustCompile(`\b[0-9a-f]{2,}([-/.][0-9a-f]+)*\b`)
	setAside := regexp.MustCompile(`quarantine|damaged-|replaced-|tmp`)
	files := map[string][]string{}
	for _, root := range []string{n.Metadata(), n.Storage()} {
		check(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if name := strings.TrimPrefix(path, n.Dir+"/"); err == nil && !e.IsDir() && !setAside.MatchString(name) {
				kind := strings.ReplaceAll(numbers.ReplaceAllString(name, "N"), "/", ".")
				files[kind] = append(files[kind], path)
			}
			return nil // the node removes files meanwhile
		}))
	}
	return files
}

// apply damages a file. It fails with fs.ErrNotExist if the node has removed it first.
func (d fileDamage) apply(path string, rng *rand.Rand) error {
	if d.how == "removed" {
		return os.Remove(path)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil || len(data) == 0 {
		return err
	}
	at := rng.Int64N(int64(max(usedLength(data), 1)))
	if d.how == "truncated" {
		return f.Truncate(at)
	}
	_, err = f.WriteAt([]byte{data[at] ^ 1<<rng.IntN(8)}, at)
	return err
}

// namedCommand matches the commands that a message may name for damage to one node.
var namedCommand = regexp.MustCompile("['`]bucketdb ((?:cluster rejoin --|disk add|cluster jobs run metadata-rebuild)[^'`]*)['`]")

// attend waits for good health. It restarts the victim if that exits or asks for it, as a service manager
// would, and returns the command that it had to run: at most one, which the victim or the status names.
func attend(t *testing.T, victim, peer *harness.Node) (command string) {
	t.Helper()
	admin, own, starts := client(t, peer, api.ClientOptions{}), client(t, victim, api.ClientOptions{Retries: -1}), 0
	obey := func(text string) {
		if named := namedCommand.FindStringSubmatch(text); named != nil && command == "" {
			command = named[1]
			if strings.Contains(command, "rejoin") && victim.Running() {
				check(t, victim.Stop())
			}
			cli(t, peer, strings.Fields(command)...)
		}
	}
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		if !victim.Running() {
			if starts++; starts > 3 {
				t.Fatalf("the node does not start: %s", victim.Log(2<<10))
			}
			if log := victim.Log(2 << 10); starts > 1 {
				obey(log[strings.LastIndex(log, "bucketdb: ")+1:])
			}
			check(t, victim.Launch())
		}
		s, err := admin.Cluster(t.Context())
		if err = errors.Join(err, own.Health(t.Context(), 0)); err == nil && s.Health.State == api.HealthGood {
			return nil
		}
		err = fmt.Errorf("the health is %+v, and the node says: %v", s.Health, err)
		if obey(err.Error()); strings.Contains(err.Error(), "restart") && victim.Running() {
			_ = victim.Stop() // it reports the failure of its log
		}
		return err
	}))
	return command
}

// TestEveryKindOfFileHeals damages each kind of file of one node of three in turn, under load. Each time the
// cluster returns to good health, by itself or with the one command that it names, and no client gets an
// error or a wrong byte. Only the full size tries all combinations.
func TestEveryKindOfFileHeals(t *testing.T) {
	need.Long(t)
	seed := testrand.Seed(t)
	rng, content := rand.New(rand.NewPCG(seed, 3)), testrand.Reader(seed)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	victim, reader := c.Nodes[2], anywhere(t, c, 2, api.ClientOptions{})
	for _, bucket := range []string{"box", "kept"} {
		_, err := reader.CreateBucket(t.Context(), bucket, "")
		check(t, err)
	}
	bodies := map[string][]byte{}
	for i, size := range slices.Repeat([]int{8 << 10, 8 << 10, 8 << 10, 40 << 10, 1200 << 10}, 4) {
		key, body := fmt.Sprintf("d%d/%d", i%8, i), make([]byte, size)
		_, _ = content.Read(body) // never fails
		_, err := reader.Put(t.Context(), "kept", key, bytes.NewReader(body), api.PutOptions{Size: int64(size)})
		check(t, err)
		bodies[key] = body
	}
	l := startPacedLoad(t, c, 3, seed, 5)
	defer l.end()
	check(t, victim.Stop())
	kinds := map[string]map[string][]string{"stopped": filesByKind(t, victim)}
	attend(t, victim, c.Nodes[0])
	kinds["running"] = filesByKind(t, victim)

	var all []fileDamage
	for _, when := range []string{"running", "stopped"} {
		for _, kind := range slices.Sorted(maps.Keys(kinds[when])) {
			all = append(all, fileDamage{kind, "flipped", when}, fileDamage{kind, "truncated", when}, fileDamage{kind, "removed", when})
		}
	}
	for _, d := range need.Size([]fileDamage{
		{"metadata.badger.badger.N.sst", "truncated", "running"},
		{"metadata.CLUSTER.json", "truncated", "stopped"},
	}, all) {
		healed := t.Run(d.kind+","+d.how+","+d.when, func(t *testing.T) {
			began := time.Now()
			if d.when == "stopped" {
				check(t, victim.Stop())
			}
			damaged := "nothing, since the node has no such file now"
			if files := filesByKind(t, victim)[d.kind]; len(files) > 0 {
				damaged = files[rng.IntN(len(files))]
				if err := d.apply(damaged, rng); !errors.Is(err, fs.ErrNotExist) {
					check(t, err)
				}
			} else if !need.Full() {
				t.Fatal("there is no such file")
			}
			var commands []string
			for restart := range 2 { // a start finds the damage to files that a running node does not read
				if restart > 0 {
					_ = victim.Stop() // which may meet the damage
				} else if victim.Running() {
					_, _ = tryCLI(t, c.Nodes[0], "cluster", "jobs", "run", "metadata-scrub") // the victim may be exiting
				}
				check(t, readAll(t.Context(), reader, bodies))
				if command := attend(t, victim, c.Nodes[0]); command != "" {
					commands = append(commands, command)
				}
				check(t, readAll(t.Context(), reader, bodies))
			}
			t.Logf("damaged %s; healed in %s, with %q", damaged, time.Since(began).Round(time.Second), commands)
			if len(commands) > 1 {
				t.Error("it takes more than one command")
			}
		})
		if !healed {
			return
		}
	}
	l.end()
	verifyAll(t, victim, l.writers)
	check(t, harness.Poll(t.Context(), settleTime, func() error { // the load's last changes may be in progress
		_, err := tryCLI(t, victim, "cluster", "check")
		return err
	}))
}

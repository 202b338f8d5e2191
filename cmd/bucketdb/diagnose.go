package main

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/diagnose"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	diagnosedLog = 2 << 20     // bytes of the log that a node keeps in memory
	diagnoseTime = time.Minute // for each node
)

func (a *app) diagnoseCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "diagnose [FILE]",
		Short: "Collect diagnostics from all nodes into one archive",
		Long: `Collect diagnostics into one archive (.tar.gz). For each node that responds, it contains the
end of the log, the settings and metrics, the node's view of the cluster and its partitions,
goroutine and memory profiles, and build and host details. If a node is skipped, the archive is
still written, the node is named, and the exit code is 1.

Secrets are removed: the cluster secret, secret keys, tokens and URL signatures. The names of
buckets, objects, users and hosts remain. Review the archive before you share it.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			name := "bucketdb-diagnosis-" + time.Now().Format("20060102-150405") + ".tar.gz"
			if len(args) == 1 {
				name = args[0]
			}
			f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if errors.Is(err, fs.ErrExist) {
				return cli.Advise(err, "Choose a file that does not exist yet.")
			} else if err != nil {
				return err
			}
			answered, missing, err := a.diagnose(c.Context(), f)
			if err = errors.Join(err, f.Close()); err == nil && answered == 0 {
				err = errors.New("no node responded")
			}
			if err != nil {
				return errors.Join(err, os.Remove(name))
			}
			_, err = fmt.Fprintf(a.io.out, "Wrote %s (nodes: %d). Secrets are removed, names are not: review it before you share it.\n", cli.Quote(name), answered)
			if err == nil && len(missing) > 0 {
				err = fmt.Errorf("the archive lacks %s", strings.Join(missing, ", "))
			}
			return err
		},
	}
	a.endpointFlag(c)
	return c
}

// diagnose asks every node that it is told of, or hears of, and says which ones did not answer.
// missing has their ids, and the failed addresses that belong to no known node.
func (a *app) diagnose(ctx context.Context, to io.Writer) (answered int, missing []string, err error) {
	z := gzip.NewWriter(to)
	w := tar.NewWriter(z)
	asked := map[string]bool{}              // nodes, which may have several addresses
	members := map[string]string{}          // the URL of each node of the cluster; "": it has none
	var failed, starting []string           // URLs
	for i := 0; i < len(a.endpoints); i++ { // it grows by what the nodes tell
		scheme, address, given := strings.Cut(a.endpoints[i], "://")
		if !given {
			scheme, address = "http", a.endpoints[i]
		}
		at := scheme + "://" + strings.TrimSuffix(address, "/")
		c, err := a.diagnoseNode(ctx, at, asked, w)
		if err != nil {
			failed = append(failed, at)
			if _, err := fmt.Fprintf(a.io.err, "skipped %s: %s\n", cli.Quote(a.endpoints[i]), cli.OneLine(cli.Message(err))); err != nil {
				return 0, nil, err
			}
		} else if asked[c.Node] = true; len(c.Nodes) == 0 {
			starting = append(starting, at)
		}
		for _, n := range c.Nodes {
			if n.State == "removed" || members[n.ID] != "" && n.API == "" {
				continue
			}
			url := remote.AdvertisedURL(n, at)
			members[n.ID] = url
			if url != "" && !asked[n.ID] && !slices.Contains(a.endpoints, url) {
				a.endpoints = append(a.endpoints, url)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		failed = slices.DeleteFunc(failed, func(url string) bool { return url == members[id] })
		if !asked[id] && !slices.Contains(starting, members[id]) {
			missing = append(missing, id)
		}
	}
	return len(asked), append(missing, failed...), errors.Join(w.Close(), z.Close())
}

// diagnoseNode adds a directory with what one node knows, unless it was asked already. One that is only starting has no view
// of the cluster yet, and a directory named after its address.
func (a *app) diagnoseNode(ctx context.Context, endpoint string, asked map[string]bool, w *tar.Writer) (c api.Cluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTime)
	defer cancel()
	client, err := a.clientAt(endpoint, diagnoseTime/3)
	if err != nil {
		return c, err
	}
	defer client.Close()
	c, clusterErr := client.Cluster(ctx)
	if asked[c.Node] {
		return c, nil
	}
	if c.Node == "" {
		_, address, _ := strings.Cut(endpoint, "://")
		c.Node = strings.NewReplacer(":", "-", "/", "-").Replace(address)
	}
	body, err := client.Diagnosis(ctx)
	if err != nil {
		return c, err
	}
	defer body.Close()
	for r := tar.NewReader(body); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return c, err
		}
		text, err := io.ReadAll(r) // before its header: a node that breaks off must not spoil the archive of the others
		if err != nil {
			return c, err
		}
		h.Name = c.Node + "/" + path.Base(h.Name)
		if err := w.WriteHeader(h); err != nil {
			return c, err
		}
		if _, err := w.Write(text); err != nil {
			return c, err
		}
	}
	partitions, partitionsErr := client.ClusterPartitions(ctx)
	for name, v := range map[string]any{"cluster.json": or(c, clusterErr), "partitions.json": or(partitions, partitionsErr)} {
		text, err := json.MarshalIndent(v, "", "  ")
		if err == nil {
			text = []byte(diagnose.NewCleaner().Clean(string(text)))
			err = w.WriteHeader(&tar.Header{Name: c.Node + "/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()})
		}
		if err == nil {
			_, err = w.Write(text)
		}
		if err != nil {
			return c, err
		}
	}
	return c, nil
}

// or is what was asked for, or why it is not there.
func or(v any, err error) any {
	if err != nil {
		return map[string]string{"error": err.Error()}
	}
	return v
}

// settingsText is what a command was started with, a flag a line.
func settingsText(flags *pflag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		by := "default"
		if f.Changed {
			by = "set"
		}
		fmt.Fprintf(&b, "%s = %s (%s)\n", f.Name, f.Value, by)
	})
	return b.String()
}

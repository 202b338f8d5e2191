package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/setup"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/textfile"
)

// maxTokenFile bounds what is read of a token's file, which may be a pipe.
const maxTokenFile = 64 << 10

func (a *app) setupCommand() *cobra.Command {
	o := setup.Options{CheckFormed: checkFormed, MetadataReserve: bucketdb.DefaultMetadataReserve, Out: a.io.out, Err: a.io.err}
	var text, file string
	c := &cobra.Command{
		Use:   "setup",
		Short: "Set this machine up as a node of a new cluster, or of the one that a token names",
		Long: `Set this machine up as a node: write its configuration and secrets to /etc/bucketdb, install its
service, start it, and print the next commands. The first machine creates the cluster, with TLS and
with limits for users. Each further one joins with a token that the first has printed.

  bucketdb setup --disk /srv/disk1,/srv/disk2
  bucketdb setup --join TOKEN --disk /srv/disk1,/srv/disk2

With three or more disks, a first machine can run several nodes, and so survive a dead disk by itself.
Setup then describes the choices, and asks.

Setup checks the ports, the disks and the clock first. It formats nothing, and overwrites no store and
no configuration. If it is interrupted, run it again. Without systemd it prints the command to run.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 { // cobra's error would repeat a token
				return errors.New("setup takes no argument: give a token with --join, and disks with --disk")
			}
			return nil
		},
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if runtime.GOOS == "windows" {
				return errors.New("a node does not run on Windows")
			}
			if c.Flags().Changed("join") || c.Flags().Changed("join-file") { // an empty one must not create a cluster
				t, err := a.readInvitationToken(text, file, token.Join)
				if err != nil {
					return err
				}
				o.Token = &t
			}
			if o.Program, err = os.Executable(); err != nil {
				return err
			}
			o.Built, _ = time.Parse(time.RFC3339, stamped("vcs.time")) // it is zero if the build has none
			if !a.namesAnotherCluster() {
				o.UserDir = userFile(a.env, "config", "")
			}
			if a.isInteractive() {
				o.Choose = func() (int, error) { return a.askNumber(c.Context(), "How many nodes?") }
			}
			return setup.Run(c.Context(), o)
		},
	}
	f := c.Flags()
	f.StringVar(&text, "join", "", "join the cluster of this `TOKEN`, from the first machine's setup or from 'bucketdb invite node'")
	f.StringVar(&file, "join-file", "", "read the token from this `FILE`, or with - from standard input, so that other users cannot see it")
	f.StringSliceVar(&o.Disks, "disk", nil, "`DIR` at which a data disk is mounted; comma-separated for several (default: /var/lib/bucketdb)")
	f.StringVar(&o.Metadata, "metadata", "", "`DIR` for a single node's metadata, best on the fastest disk (default: /var/lib/bucketdb/metadata)")
	f.IntVar(&o.Nodes, "nodes", 0, "`NUMBER` of nodes on a first machine: 1, or with as many disks 3 or 6 (default: ask)")
	f.StringVar(&o.ID, "id", "", "`NAME` of the node (default: the host's name)")
	f.StringVar(&o.Zone, "zone", "", "`NAME` of the machine's failure domain, such as its rack (default: the machine is one by itself)")
	f.StringVar(&o.Address, "address", "", "`IP` address at which other machines reach this one (default: its only one, or the one that leads to the cluster)")
	f.StringSliceVar(&o.TLSNames, "tls-name", nil, "further host `NAME` or IP address by which clients reach this machine; comma-separated")
	f.IntVar(&o.APIPort, "api-port", 0, fmt.Sprintf("`PORT` for REST, mounts and the dashboard; further nodes take the next ones (default %d)", setup.DefaultAPIPort))
	f.IntVar(&o.S3Port, "s3-port", 0, fmt.Sprintf("`PORT` for S3 (default %d)", setup.DefaultS3Port))
	f.IntVar(&o.PeerPort, "peer-port", 0, fmt.Sprintf("`PORT` for other nodes (default %d)", setup.DefaultPeerPort))
	f.IntVar(&o.Partitions, "partitions", 0, fmt.Sprintf("`NUMBER` of Raft groups of a new cluster (default %d)", bucketdb.DefaultPartitions))
	f.StringVar(&o.Root, "root", "", "put etc/bucketdb and var/lib/bucketdb into this `DIR`, and install no service; this needs no privileges")
	f.BoolVar(&o.DryRun, "dry-run", false, "make the checks and print the plan, but change nothing, and leave the token unused")
	return c
}

func (a *app) connectCommand() *cobra.Command {
	var dir, file string
	c := &cobra.Command{
		Use:   "connect [TOKEN]",
		Short: "Connect this machine's command line to a cluster, with a token",
		Long: `Connect this machine's command line to a cluster, with a token from 'bucketdb invite client'. This
stores the endpoints, the certificate authority and a new access key in ~/.config/bucketdb, so that
other commands need no flags. It prints a line for /etc/fstab, and the settings for aws and rclone.

A token works once. The command overwrites nothing, and can be repeated if it is interrupted.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, _ []string) error {
			t, err := a.readInvitationToken(c.Flags().Arg(0), file, token.Connect)
			if err != nil {
				return err
			}
			usual := userFile(a.env, "config", "")
			if dir == "" && usual == "" {
				return cli.Usagef("this user has no home directory: name a directory with --dir")
			}
			if dir == "" {
				dir = usual
			}
			if dir, err = filepath.Abs(dir); err != nil {
				return err
			}
			return setup.Connect(c.Context(), setup.Client{Token: t, Dir: dir, IsDefault: dir == usual && !a.namesAnotherCluster(),
				CanMount: runtime.GOOS == "linux", ShowsSecret: cli.Terminal(a.io.out) != nil, Out: a.io.out, Err: a.io.err})
		},
	}
	c.Flags().StringVar(&dir, "dir", "", "write the files to this `DIR`, as for a second cluster (default: ~/.config/bucketdb)")
	c.Flags().StringVar(&file, "from-file", "", "read the token from this `FILE`, or with - from standard input, so that other users cannot see it")
	return c
}

// namesAnotherCluster warns of the variables that would override a new configuration, and reports whether
// one names another file.
func (a *app) namesAnotherCluster() bool {
	for _, flag := range []string{"endpoint", "ca-file", "credentials-file", "access-key"} {
		if value, _ := a.env(envName(flag)); value != "" {
			fmt.Fprintf(a.io.err, "warning: %s is set, and overrides this cluster's configuration: unset it\n", envName(flag))
		}
	}
	_, named := a.env(envName("config"))
	return named
}

// readInvitationToken parses the token that is given as a text, or in a file.
func (a *app) readInvitationToken(text, file string, kind token.Kind) (token.Token, error) {
	if (text == "") == (file == "") {
		return token.Token{}, cli.Usagef("give one token, either itself or in a file")
	}
	if strings.Contains(file, string(kind)+".") { // the error about a missing file would repeat it
		return token.Token{}, cli.Usagef("the flag for a token's file was given the token itself")
	}
	if file != "" {
		in := a.io.in
		if file != "-" {
			f, err := os.Open(file)
			if err != nil {
				return token.Token{}, err
			}
			defer f.Close()
			in = f
		}
		raw, err := io.ReadAll(io.LimitReader(in, maxTokenFile))
		if err != nil {
			return token.Token{}, err
		}
		text = string(textfile.Decode(raw))
	}
	t, err := token.Parse(text, kind)
	return t, cli.Usage(err)
}

// askNumber asks on the terminal.
func (a *app) askNumber(ctx context.Context, question string) (int, error) {
	answer, err := a.ask(ctx, question)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(answer)
	if err != nil {
		return 0, fmt.Errorf("%q is not a number; nothing was changed", answer)
	}
	return n, nil
}

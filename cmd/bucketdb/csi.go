//go:build linux

package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/csidriver"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

var csiDriverName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9.-]{0,61}[a-zA-Z0-9])?$`)

func (a *app) csiCommand() *cobra.Command {
	d := csidriver.Driver{Version: formats.Release, Dial: a.dialAs, RemoveBucket: remote.RemoveBucket}
	d.Unmount = func(ctx context.Context, dir string) error {
		err := flushAndUnmount(ctx, dir, false, 0)
		if errors.Is(err, errMountDied) { // the pod has seen its errors, and the kubelet could only repeat the call
			d.Logger.Warn("removed a dead mount, whose unsent data may be lost", "error", err)
			return nil
		}
		return err
	}
	c := &cobra.Command{
		Use:   "csi --socket FILE [--node-id NAME --mounter-socket FILE]",
		Short: "Serve buckets as Kubernetes volumes",
		Long: `Run the Container Storage Interface driver, as the Helm chart does with csi.enabled=true.
It creates, clones, expands and deletes volumes, and takes their snapshots. With --node-id it also
publishes them on this machine, through 'bucketdb csi mounter'. Credentials come from the Secret
of each request, with the keys access_key and secret_key.`,
		Args: cobra.NoArgs,
	}
	socket := a.csiFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if (d.NodeID == "") != (d.MounterSocket == "") {
			return cli.Usagef("--node-id and --mounter-socket must be used together")
		}
		if !csiDriverName.MatchString(d.Name) {
			return cli.Usagef("--driver-name is %q; it must be a domain name of up to 63 characters", d.Name)
		}
		if d.Logger, err = a.prepareCSI(c, *socket); err != nil {
			return err
		}
		return d.Serve(c.Context(), *socket)
	}
	c.Flags().StringVar(&d.Name, "driver-name", "csi.bucketdb", "`NAME` by which StorageClasses and volumes refer to the driver")
	c.Flags().StringVar(&d.NodeID, "node-id", "", "`NAME` of this machine in Kubernetes")
	c.Flags().StringVar(&d.MounterSocket, "mounter-socket", "", "socket `FILE` of this machine's mounter")
	c.AddCommand(a.csiMounterCommand())
	return c
}

func (a *app) csiMounterCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "mounter --socket FILE",
		Short: "Run the mounts of the CSI driver",
		Long: `Run the mounts of 'bucketdb csi' on this machine, as root. They last as long as this process,
whatever happens to the driver. Another mounter that is started on the same socket takes them over
while pods use them. Without one, SIGTERM stores their data and ends them; the next mounter replaces
each when Kubernetes publishes it again.`,
		Args: asUsage(cobra.NoArgs),
	}
	socket := a.csiFlags(c)
	ready := c.Flags().String("ready-address", "", "accept TCP connections on `ADDR` once no other mounter has mounts here, for a readiness probe")
	single := c.Flags().Bool("single-process-oom-kill", false, "let a lack of memory kill only the workers of mounts; this clears the cgroup's memory.oom.group")
	c.RunE = func(c *cobra.Command, _ []string) error {
		logger, err := a.prepareCSI(c, *socket)
		if err != nil {
			return err
		}
		self, err := os.Executable()
		if err != nil {
			return err
		}
		m := csidriver.Mounter{Dial: a.dialAs, Logger: logger, ReadyAddress: *ready, SingleProcessOOMKill: *single,
			Command: []string{self, "mount", "--endpoint=" + strings.Join(a.endpoints, ",")}}
		if a.caFile != "" {
			m.Command = append(m.Command, "--ca-file="+a.caFile)
		}
		return m.Serve(c.Context(), *socket)
	}
	return c
}

// csiFlags adds the flags that the driver and the mounter share.
func (a *app) csiFlags(c *cobra.Command) (socket *string) {
	a.clusterFlags(c)
	return c.Flags().String("socket", "", "listen on this Unix socket `FILE`")
}

// prepareCSI validates those flags before the first request needs them, and returns the logger.
func (a *app) prepareCSI(c *cobra.Command, socket string) (*slog.Logger, error) {
	if socket == "" {
		return nil, cli.Usagef("--socket is required")
	}
	client, err := a.dialAs(nil)
	if err != nil {
		return nil, err
	}
	client.Close()
	outliveTerminal()
	return a.logger(a.io.err)
}

func (a *app) dialAs(given *api.Credentials) (*api.Client, error) {
	return a.clientAs(given, api.ClientOptions{})
}

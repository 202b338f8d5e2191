package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/authority"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/service"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The files of a client's directory.
const (
	ConfigName = "config.yaml"
	// credentialsName is not that of the default credentials, which go to any endpoint.
	credentialsName = "client.credentials"
	// pendingPrefix and an invitation's ID name the file that has the new key until the others are complete.
	pendingPrefix = "pending-"
)

// Client says how to connect a client.
type Client struct {
	Token token.Token
	// Dir is the absolute path of the directory for its files. IsDefault means that the command line
	// looks there by itself.
	Dir       string
	IsDefault bool
	// CanMount is false on a system without the mount.
	CanMount bool
	// ShowsSecret means that a person reads Out, and no log does.
	ShowsSecret bool

	Out, Err io.Writer
}

func (c Client) configFile() string      { return filepath.Join(c.Dir, ConfigName) }
func (c Client) credentialsFile() string { return filepath.Join(c.Dir, credentialsName) }
func (c Client) caFile() string          { return filepath.Join(c.Dir, authority.CertificateFile) }
func (c Client) pendingFile() string     { return filepath.Join(c.Dir, pendingPrefix+c.Token.ID()) }

// Connect gives a client a new access key of the invited user, the endpoints and the authorities. The key
// is on disk before the cluster learns of it, so an interrupted run can be repeated with the same token.
func Connect(ctx context.Context, c Client) error {
	resumes := exists(c.pendingFile())
	for _, path := range []string{c.configFile(), c.credentialsFile(), c.caFile()} {
		if exists(path) && !resumes {
			return cli.Advise(fmt.Errorf("%s exists, and connect overwrites nothing; the token was not used", path),
				"Put this connection into another directory with --dir, or move the files in %s away.", c.Dir)
		}
	}
	cluster, err := c.Token.Open(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	if cluster.ClockAhead.Abs() > maxClockDifference {
		fmt.Fprintf(c.Err, "warning: %s, and a large difference makes requests fail\n", describeClock(cluster.ClockAhead))
	}
	key, err := c.pendingKey()
	if err != nil {
		return err
	}
	admission, endpoints, err := cluster.Accept(ctx, api.Acceptance{AccessKey: key.AccessKey, SecretKey: key.SecretKey})
	if token.IsRefusal(err) && !resumes {
		return errors.Join(err, os.Remove(c.pendingFile()))
	}
	if err != nil {
		return cli.AdviseResume(err)
	}
	caFile := ""
	if cluster.Authorities != "" {
		caFile = c.caFile()
	}
	if err := c.store(key, endpoints, caFile, cluster.Authorities); err != nil {
		return cli.AdviseResume(err)
	}
	c.reportCommands(admission.User, endpoints, caFile)
	if admission.S3 != "" {
		c.reportS3(c.Token.URLOf(admission.S3), key, caFile)
	}
	return nil
}

// pendingKey returns the key of an interrupted run, or else stores a new one.
func (c Client) pendingKey() (api.Credentials, error) {
	text, err := os.ReadFile(c.pendingFile())
	if !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return api.Credentials{}, err
		}
		return api.ParseCredentials(string(text))
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return api.Credentials{}, err
	}
	key := api.NewCredentials()
	return key, createFile(c.pendingFile(), []byte(key.Text()), 0o600, nil)
}

// store writes the client's files. The configuration comes last, since it makes the cluster the default.
func (c Client) store(key api.Credentials, endpoints []string, caFile, authorities string) error {
	if caFile != "" {
		if err := createFile(caFile, []byte(authorities), 0o644, nil); err != nil {
			return err
		}
	}
	if err := createFile(c.credentialsFile(), []byte(key.Text()), 0o600, nil); err != nil {
		return err
	}
	if !exists(c.configFile()) { // that of an interrupted run may list fewer nodes
		if err := createFile(c.configFile(), []byte(clientConfig(endpoints, caFile, c.credentialsFile())), 0o644, nil); err != nil {
			return err
		}
	}
	return os.Remove(c.pendingFile())
}

// freeMountPoint returns where the printed commands mount the cluster. A node whose disk is at /mnt has
// its store in /mnt/bucketdb, which a mount must not hide.
func freeMountPoint() string {
	dir := "/mnt/bucketdb"
	for n := 2; exists(dir) && checkEmpty(dir) != nil; n++ {
		dir = fmt.Sprintf("/mnt/bucketdb%d", n)
	}
	return dir
}

func (c Client) reportCommands(user string, endpoints []string, caFile string) {
	fmt.Fprintf(c.Out, "Connected as %s. The endpoints, the authority and the key are in %s.\n", cli.Quote(user), cli.Quote(c.Dir))
	var commands []string
	if !c.IsDefault {
		commands = append(commands, "export BUCKETDB_CONFIG="+escape.Shell(c.configFile()))
	}
	commands = append(commands, "bucketdb ls")
	if !c.CanMount {
		say(c.Out, "To list your buckets:", commands...)
		return
	}
	mountPoint := freeMountPoint()
	dir, flags := mountPoint, " --background"
	if uid := os.Geteuid(); uid != 0 { // a new bucket's top directory is root's
		dir, flags = "~/bucketdb", fmt.Sprintf("%s --uid %d --gid %d", flags, uid, os.Getegid())
	}
	say(c.Out, "To list your buckets, and to mount them, which needs FUSE (the package fuse3):",
		append(commands, "mkdir -p "+dir, "bucketdb mount "+dir+flags)...)
	if strings.Contains(c.Dir, ",") {
		say(c.Out, "A line in /etc/fstab cannot name these files, because their path has a comma.")
		return
	}
	say(c.Out, "To mount them at boot instead, for all users of this machine, create "+mountPoint+" and add this line to /etc/fstab:",
		fstabLine(mountPoint, endpoints, caFile, c.credentialsFile()))
}

// fstabLine names no configuration file, because root would follow whatever its owner adds to that.
func fstabLine(mountPoint string, endpoints []string, caFile, credentialsFile string) string {
	options := "endpoint=" + strings.Join(endpoints, ",endpoint=")
	if caFile != "" {
		options += ",ca_file=" + caFile
	}
	options += ",credentials_file=" + credentialsFile
	options = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace(options)
	return fmt.Sprintf("bucketdb %s fuse.bucketdb %s,allow_other,_netdev,nofail,%s 0 0", mountPoint, options, service.MountOption)
}

func (c Client) reportS3(endpoint string, key api.Credentials, caFile string) {
	secret, trust := key.SecretKey, ""
	if !c.ShowsSecret {
		secret = "SECRET-KEY"
		say(c.Out, "In what follows, replace SECRET-KEY by the secret_key in "+c.credentialsFile()+".")
	}
	profile := []string{"[profile bucketdb]", "endpoint_url = " + endpoint, "region = us-east-1",
		"aws_access_key_id = " + key.AccessKey, "aws_secret_access_key = " + secret}
	if caFile != "" {
		profile, trust = append(profile, "ca_bundle = "+caFile), " --ca-cert "+escape.Shell(caFile)
	}
	say(c.Out, "For 'aws --profile bucketdb s3 ls', add this to ~/.aws/config, without the indentation:", profile...)
	say(c.Out, "For 'rclone"+trust+" lsd bucketdb:', add this to ~/.config/rclone/rclone.conf:", "[bucketdb]", "type = s3", "provider = Other",
		"endpoint = "+endpoint, "access_key_id = "+key.AccessKey, "secret_access_key = "+secret)
}

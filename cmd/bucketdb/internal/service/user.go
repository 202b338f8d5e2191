package service

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"strconv"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// userName is the system user that runs the nodes and owns their files.
const userName = "bucketdb"

// EnsureUser returns the IDs of the system user bucketdb, and creates it if it is missing.
func EnsureUser(ctx context.Context) (uid, gid int, err error) {
	account, err := user.Lookup(userName)
	if _, missing := errors.AsType[user.UnknownUserError](err); missing {
		if err := addUser(ctx); err != nil {
			return 0, 0, err
		}
		account, err = user.Lookup(userName)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("look up the user %s: %w", userName, err)
	}
	uid, uidErr := strconv.Atoi(account.Uid)
	gid, gidErr := strconv.Atoi(account.Gid)
	return uid, gid, errors.Join(uidErr, gidErr)
}

func addUser(ctx context.Context) error {
	program, err := exec.LookPath("useradd")
	if err != nil {
		program = "/usr/sbin/useradd" // a plain su keeps a PATH without it
	}
	group := "--user-group"
	if _, err := user.LookupGroup(userName); err == nil {
		group = "--gid=" + userName
	}
	_, err = run(ctx, program, "--system", group, "--no-create-home", "--home-dir="+stateDir, "--shell=/usr/sbin/nologin", userName)
	return cli.Advise(err, "Add the system user %s to /etc/passwd, and try again. A node that runs with DynamicUser takes that name, so stop it first.", userName)
}

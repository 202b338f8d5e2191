package simulate

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// loseUnlinkResponse has the cluster apply an unlink, cuts the mount off, and has another client create the name again.
func (p *keptProgram) loseUnlinkResponse(at object.Spot) (unlinked, theirs <-chan error, heal func()) {
	p.check(p.kept.SyncAll(p.ctx))
	p.stored(p.root) // which ends the mount's claims
	p.delayResponses(300 * time.Millisecond)
	unlinked = background(func() error { return p.kept.Unlink(p.ctx, at) })
	for _, err := p.admin.Lookup(p.ctx, at.Dir, at.Name); err == nil; _, err = p.admin.Lookup(p.ctx, at.Dir, at.Name) {
		time.Sleep(time.Millisecond)
	}
	heal = p.cutOff()
	return unlinked, background(func() error {
		return errorOf(p.admin.Put(p.ctx, bucket, at.Name, strings.NewReader("theirs"), api.PutOptions{}))
	}), heal
}

func TestSuccessorRepeatsNoUnlinkOverALaterFile(t *testing.T) {
	t.Parallel()
	killInOutage := func(p *keptProgram) {
		time.Sleep(20 * time.Second) // the call then outlasts the outage
		p.kept.Kill()
	}
	killAtTimeout := func(p *keptProgram) {
		time.Sleep(opTimeout - time.Second)
		p.kept.KillAfter(1)
	}
	for name, c := range map[string]struct {
		locks, unlocks bool
		kill           func(*keptProgram)
	}{
		"without a lease":            {kill: killInOutage},
		"the lease ends":             {locks: true, unlocks: true, kill: killInOutage},
		"the locks are lost":         {locks: true, kill: killInOutage},
		"the call has just given up": {kill: killAtTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
				at, lock := object.Spot{Dir: p.root, Name: "f"}, p.newFile(object.Spot{Dir: p.root, Name: "lock"}, "")
				p.closeFile(p.newFile(at, "mine"))
				if c.locks {
					p.check(p.kept.Lock(p.ctx, lock, wholeLock, p.ctx))
				}
				if c.unlocks {
					p.check(p.kept.Unlock(p.ctx, lock, wholeLock))
				}
				unlinked, theirs, heal := p.loseUnlinkResponse(at)
				began := time.Now()
				c.kill(p)
				p.check(<-theirs)
				time.Sleep(time.Until(began.Add(45 * time.Second)))
				p.askFor(lock)
				heal()
				err := <-unlinked
				if got := p.stored(p.root)[at.Name]; !strings.Contains(got, "theirs") || p.kept.Kills() != 1 {
					p.t.Errorf("after %d kills the unlink returns %v, and the cluster has %q", p.kept.Kills(), err, got)
				}
			})
		})
	}
}

func TestSuccessorCompletesACreateOfAFileThatIsLockedSince(t *testing.T) {
	t.Parallel()
	withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
		p.enableLocks()
		p.delayResponses(300 * time.Millisecond)
		created := background(func() error {
			node := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
			_, _, err := p.kept.Create(p.ctx, object.Spot{Dir: p.root, Name: "f"}, node, syscall.O_RDWR|syscall.O_EXCL)
			return err
		})
		for _, err := p.admin.Lookup(p.ctx, p.root, "f"); err != nil; _, err = p.admin.Lookup(p.ctx, p.root, "f") {
			time.Sleep(time.Millisecond)
		}
		heal := p.cutOff()
		p.kept.Kill()
		p.relock("f", nil, new(true))
		heal()
		if err := <-created; err != nil || p.kept.Kills() != 1 {
			p.t.Errorf("after %d kills the create, which has made the file, returns %v", p.kept.Kills(), err)
		}
	})
}

// A node that denies access has not looked for the result of an earlier attempt.
func TestDeniedRepetitionIsNoVerdictOnAnUnlink(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"write", "read"} { // "write" is the control
		t.Run(role, func(t *testing.T) {
			withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
				grant := func(role string) {
					p.check(p.admin.Grant(p.ctx, "tenant", api.Grant{Bucket: bucket, Role: role}))
					time.Sleep(2 * time.Second) // each node learns of it by itself
				}
				at := object.Spot{Dir: p.root, Name: "f"}
				p.closeFile(p.newFile(at, "mine"))
				unlinked, theirs, heal := p.loseUnlinkResponse(at)
				p.kept.Kill()
				p.check(<-theirs)
				grant(role)
				p.kept.KillAfter(1) // which is the record of the repetition's outcome
				heal()
				for end := time.Now().Add(20 * time.Second); p.kept.Kills() == 1 && time.Now().Before(end); {
					time.Sleep(time.Millisecond)
				}
				heal = p.cutOff()
				grant("write")
				heal()
				err := <-unlinked
				if got := p.stored(p.root)[at.Name]; !strings.Contains(got, "theirs") {
					p.t.Errorf("after %d kills the unlink returns %v, and the cluster has %q", p.kept.Kills(), err, got)
				}
			})
		})
	}
}

// The request never reaches the cluster, the lock that guards it is lost, and another client replaces the file.
func TestSuccessorRepeatsNoUnlinkUnderLostLocks(t *testing.T) {
	t.Parallel()
	for commits := 1; commits <= 8; commits++ {
		t.Run(fmt.Sprint(commits), func(t *testing.T) {
			withKeptProgram(t, &scenario{}, false, func(p *keptProgram) {
				at, lock := object.Spot{Dir: p.root, Name: "f"}, p.newFile(object.Spot{Dir: p.root, Name: "lock"}, "")
				other := object.Spot{Dir: p.root, Name: "other"}
				p.closeFile(p.newFile(at, "mine"))
				p.closeFile(p.newFile(other, ""))
				p.check(p.kept.Lock(p.ctx, lock, wholeLock, p.ctx))
				p.check(p.kept.SyncAll(p.ctx))
				p.stored(p.root)                     // which ends the mount's claims
				p.check(p.kept.Unlink(p.ctx, other)) // which reports the open files, so the next one is sent at once
				heal, began := p.cutOff(), time.Now()
				unlinked := background(func() error { return p.kept.Unlink(p.ctx, at) })
				time.Sleep(20 * time.Second)
				p.kept.Kill()
				p.check(errorOf(p.admin.Put(p.ctx, bucket, at.Name, strings.NewReader("theirs"), api.PutOptions{})))
				time.Sleep(time.Until(began.Add(45 * time.Second)))
				p.askFor(lock)
				p.kept.KillAfter(commits)
				heal()
				err := <-unlinked
				if got := p.stored(p.root)[at.Name]; !strings.Contains(got, "theirs") {
					p.t.Errorf("after %d kills the unlink returns %v, and the cluster has %q", p.kept.Kills(), err, got)
				}
			})
		})
	}
}

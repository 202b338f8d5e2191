package procfs

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
)

func signals(of ...syscall.Signal) (set uint64) {
	for _, s := range of {
		set |= 1 << (s - 1)
	}
	return set
}

var (
	// harmless signals do not terminate a program by default.
	harmless = signals(syscall.SIGCHLD, syscall.SIGURG, syscall.SIGWINCH, syscall.SIGCONT,
		syscall.SIGSTOP, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	// terminating signals count even if the program catches them. SIGHUP does not, since it usually
	// means reload.
	terminating = signals(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
)

// PendingSignals reports whether an interrupted thread should return from its call, and whether it
// is being killed.
//
// On a disk only a fatal signal interrupts mkdir or fsync, and programs do not expect EINTR:
// PostgreSQL uses SIGALRM, SIGURG and SIGUSR1, and shuts down if fsync fails. So only signals that
// end the program, or ask it to end, count. For a thread that is not visible, any signal does.
func PendingSignals(thread uint32) (ends, killed bool) {
	fields := status(thread)
	if len(fields) == 0 {
		return true, false
	}
	sets := map[string]uint64{}
	for name, value := range fields {
		if strings.HasPrefix(name, "Sig") || name == "ShdPnd" {
			sets[name], _ = strconv.ParseUint(value, 16, 64) // SigQ is not a set, and is unused
		}
	}
	pending := (sets["SigPnd"] | sets["ShdPnd"]) &^ sets["SigBlk"] &^ sets["SigIgn"]
	return pending&^sets["SigCgt"]&^harmless != 0 || pending&terminating != 0, pending&signals(syscall.SIGKILL) != 0
}

// IDs are those with which a thread accesses files.
type IDs struct {
	UID    uint32
	Groups []uint32 // the primary one first
}

// IDsOf returns a thread's IDs, unless it is not visible. A kernel thread, such as an NFS server's,
// acts for users that /proc does not show.
func IDsOf(thread uint32) (_ IDs, ok bool) {
	const filesystemID = 3 // after the real, the effective and the saved one
	fields := status(thread)
	uids, gids := strings.Fields(fields["Uid"]), strings.Fields(fields["Gid"])
	if len(uids) <= filesystemID || len(gids) <= filesystemID || fields["Kthread"] == "1" {
		return IDs{}, false
	}
	var ids []uint32
	for _, text := range append([]string{uids[filesystemID], gids[filesystemID]}, strings.Fields(fields["Groups"])...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return IDs{}, false
		}
		ids = append(ids, uint32(id))
	}
	return IDs{ids[0], ids[1:]}, true
}

// OverridesPermissions reports whether a thread has CAP_DAC_OVERRIDE in this process's user namespace.
func OverridesPermissions(thread uint32) bool {
	const dacOverride = 1 << 1
	effective, _ := strconv.ParseUint(status(thread)["CapEff"], 16, 64) // 0 if it is not visible
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/user", thread))
	ours, _ := os.Readlink("/proc/self/ns/user")
	return effective&dacOverride != 0 && err == nil && theirs == ours
}

// status returns the fields of proc_pid_status(5), or none if the thread is not visible.
func status(thread uint32) map[string]string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields
}

// SignalOwnThreads sends a signal to each thread of this process.
func SignalOwnThreads(signal syscall.Signal) error {
	threads, err := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if ids := strings.Fields(status(uint32(id))["NSpid"]); len(ids) > 0 { // /proc may be that of an outer namespace
			id, _ = strconv.Atoi(ids[len(ids)-1])
		}
		_ = syscall.Tgkill(os.Getpid(), id, signal) // it may have ended
	}
	return err
}

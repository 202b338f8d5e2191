package types

import "fmt"

// The states of a disk.
const (
	DiskOK       = "ok"
	DiskDraining = "draining"
	DiskFailed   = "failed"  // it takes no writes, and may be unreadable
	DiskMissing  = "missing" // it is not at its path
	DiskUnused   = "unused"  // an empty path that was not taken for a disk
	DiskRemoved  = "removed"
)

// Disk describes one data disk of a node.
type Disk struct {
	Node       string `json:"node,omitempty"` // set in an overview of the cluster
	ID         string `json:"id"`
	Path       string `json:"path"`
	State      string `json:"state"`
	Problem    string `json:"problem,omitempty"` // what is wrong, and what to do
	TotalBytes uint64 `json:"total_bytes"`       // 0 if unknown
	FreeBytes  uint64 `json:"free_bytes"`
}

// FailedDisks counts the disks that have failed or are missing.
func FailedDisks(list []Disk) (n int) {
	for _, d := range list {
		if d.State == DiskFailed || d.State == DiskMissing {
			n++
		}
	}
	return n
}

// LoneDisksWarning returns what the operator of a cluster's only node should know about its disks,
// or "" if it uses just one. Several disks look like redundancy, and are the opposite.
func LoneDisksWarning(list []Disk) string {
	used := FailedDisks(list)
	for _, d := range list {
		if d.State == DiskOK || d.State == DiskDraining {
			used++
		}
	}
	if used < 2 {
		return ""
	}
	return fmt.Sprintf("this lone node spreads one copy of each file over %d disks, so each disk is a risk to all files: "+
		"add two nodes, on other machines or on other disks of this one, or use RAID; and keep a backup", used)
}

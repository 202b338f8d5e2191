package disklayout

import (
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// NodeMemory is the memory to allow each node, in bytes: 1.5 times its default soft limit of
// 384 MiB, as "Sizing" in docs/operate/cluster.md recommends.
const NodeMemory = 576 << 20

// Memory returns the bytes of memory that the layout's nodes need together.
func (l Layout) Memory() int64 { return int64(len(l.Nodes)) * NodeMemory }

// Usable returns how many bytes of large files fit, before compression and without the metadata.
// Every node stores a copy or a shard of each chunk, so the smallest one sets the limit.
func (l Layout) Usable() int64 {
	if l.Scheme == shardScheme {
		return l.smallest() * dataShards
	}
	return l.smallest()
}

func (l Layout) smallest() int64 {
	if len(l.Nodes) == 0 {
		return 0
	}
	size := l.Nodes[0].Size
	for _, n := range l.Nodes {
		size = min(size, n.Size)
	}
	return size
}

func (l Layout) total() (size int64) {
	for _, n := range l.Nodes {
		size += n.Size
	}
	return size
}

// Describe says what the layout costs in space and memory, and what it survives. The result is one
// paragraph of whole sentences, without line breaks.
func (l Layout) Describe() string {
	var stores, survives string
	switch {
	case l.Scheme == shardScheme:
		stores = "Six nodes store each file as four data and two parity shards (rs:4+2). " +
			"Metadata, which includes files of up to 16 KiB, has five copies."
		survives = "With one dead disk, reads and writes continue. With any two, all files stay readable, " +
			"but writes can fail until they are replaced. Nothing survives the loss of the machine, so keep a backup elsewhere."
	case len(l.Nodes) > 1:
		stores = "Three nodes store three copies of each file."
		survives = "With one dead disk, reads and writes continue. With two, a copy of each file remains, " +
			"but the cluster can stop until you recover it. Nothing survives the loss of the machine, so keep a backup elsewhere."
	case len(l.Nodes) == 1 && len(l.Nodes[0].Disks) > 1:
		stores = "One node stores one copy of each file, spread over all disks."
		survives = "It survives no dead disk: any one ruins nearly all large files, and the one with the metadata ruins all files. " +
			"Nor does it survive the loss of the machine, so keep a backup elsewhere."
	default:
		stores = "One node stores one copy of each file."
		survives = "It survives neither a dead disk nor the loss of the machine, so keep a backup elsewhere."
	}
	memory := fmt.Sprintf("Allow %s of memory.", bytes(l.Memory()))
	return strings.Join([]string{stores, l.describeSpace(), memory, survives}, " ")
}

func (l Layout) describeSpace() string {
	total := l.total()
	if len(l.Nodes) <= 1 {
		return fmt.Sprintf("All %s are usable.", bytes(total))
	}
	text := fmt.Sprintf("About %s of %s are usable.", bytes(l.Usable()), bytes(total))
	// Disks of one nominal size differ a little, which is not worth a sentence.
	if unused := total - l.smallest()*int64(len(l.Nodes)); unused > total/100 {
		text += fmt.Sprintf(" The disks do not divide evenly, and each node stores as much as the smallest, so %s stay unused.", bytes(unused))
	}
	return text
}

func bytes(n int64) string { return cli.Bytes(uint64(max(n, 0))) }

package journal

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// The bytes of unsent changes are in the journal's own file. A block is a run of segments that begins
// with blockMark in place of a cell's size.
const (
	// BlockBytes is the size of a Block's data.
	BlockBytes = 8 << 20

	blockSegments = 8
	blockOffset   = 64 << 10 // of the data; a multiple of every page size
	blockMark     = 0x4b434f4c
)

// Block is memory for package arena. Its content is undefined unless a value refers to it.
type Block struct {
	Address uint64 // of its first byte; a multiple of BlockBytes
	Data    []byte
}

// addBlock lists the block that begins with a segment.
func (j *Journal) addBlock(first int) Block {
	b := Block{uint64(first) * BlockBytes, j.memory.Run(first, blockSegments)[blockOffset:][:BlockBytes:BlockBytes]}
	j.blocks = append(j.blocks, b)
	return b
}

// Blocks returns all blocks, also those of earlier workers.
func (j *Journal) Blocks() []Block {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.blocks)
}

// NewBlock adds a block. It reports false if the journal stores nothing any more.
func (j *Journal) NewBlock() (Block, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.IsSealed() {
		return Block{}, false
	}
	first := len(j.memory.Segments)
	if len(j.unmarked) > 0 {
		first, j.unmarked = j.unmarked[0], j.unmarked[1:]
	} else if err := j.grow(blockSegments); err != nil {
		j.giveUp(err)
		return Block{}, false
	}
	shm.Word(j.memory.Segments[first], wordSize).Store(blockMark)
	return j.addBlock(first), true
}

// SealEmpty is Seal for a journal without unsent changes. It frees the memory of the blocks.
func (j *Journal) SealEmpty() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.sealed.Swap(true) {
		return
	}
	for _, b := range j.blocks {
		run := j.memory.Run(int(b.Address/BlockBytes), blockSegments)
		if !shm.Discard(b.Data) {
			clear(b.Data)
		}
		shm.Word(run, wordSize).Store(0)
	}
}

// Package fingerprint defines how a client recognizes the parts of a file that a change has left alone.
package fingerprint

import "github.com/skshohagmiah/bucketdb/internal/simhook"

// WindowBlocks is how many blocks are in a window. One request covers one window.
const WindowBlocks = 64

// BlockBytes returns the size of a block.
func BlockBytes() int64 { return simhook.Size(simhook.FingerprintBytes, int64(1<<20)) }

// WindowBytes returns the size of a window.
func WindowBytes() int64 { return WindowBlocks * BlockBytes() }

// Size is the length of a Sum.
const Size = 16

// Sum is the fingerprint of a block. Two blocks with the same Sum have the same bytes, in any version of
// any file. It derives from the block's extents, so bytes that were stored again get another.
type Sum [Size]byte

package placement

import "encoding/binary"

// packedSlots has the slots of each group, as the numbers of nodes.
//
// Every node decodes thousands of these lists at each change of a layout, which is slow by
// reflection. Anything but the usual encoding is still left to the library.
type packedSlots [][]uint16

// The major types of CBOR that packedSlots consists of (RFC 8949, section 3.1).
const cborUint, cborArray = 0, 4

// UnmarshalCBOR implements cbor.Unmarshaler.
func (p *packedSlots) UnmarshalCBOR(b []byte) error {
	var ok bool
	if *p, ok = decodeUsualSlots(b); ok {
		return nil
	}
	return codec.dec.Unmarshal(b, (*[][]uint16)(p))
}

func decodeUsualSlots(b []byte) (packedSlots, bool) {
	groups, b, ok := cutHead(b, cborArray)
	if !ok {
		return nil, false
	}
	lists, all := make(packedSlots, groups), make([]uint16, 0, len(b))
	for i := range lists {
		var width, node uint16
		if width, b, ok = cutHead(b, cborArray); !ok {
			return nil, false
		}
		for range width {
			if node, b, ok = cutHead(b, cborUint); !ok {
				return nil, false
			}
			all = append(all, node)
		}
		lists[i], all = all[:width:width], all[width:]
	}
	return lists, len(b) == 0
}

// cutHead reads the head of a data item, if it has that major type and an argument of up to 16 bits.
func cutHead(b []byte, major byte) (argument uint16, rest []byte, ok bool) {
	if len(b) == 0 || b[0]>>5 != major {
		return 0, nil, false
	}
	switch info := b[0] & 31; {
	case info < 24:
		return uint16(info), b[1:], true
	case info == 24 && len(b) >= 2:
		return uint16(b[1]), b[2:], true
	case info == 25 && len(b) >= 3:
		return binary.BigEndian.Uint16(b[1:]), b[3:], true
	}
	return 0, nil, false
}

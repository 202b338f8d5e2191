package admit

import "testing"

func TestBuffersOfOneClassAreAlikeAndWasteLittle(t *testing.T) {
	capacities := map[int]int{}
	for base := smallDocument; base < 1<<30; base += 4 << 10 << (len(capacities) / 8) {
		for size := base - 1; size <= base+1; size++ {
			class, capacity := sizeClass(size)
			if known, ok := capacities[class]; ok && known != capacity || capacity < size || capacity >= size+size/4+1 {
				t.Fatalf("%d bytes get %d in class %d, whose other buffers have %d", size, capacity, class, known)
			}
			capacities[class] = capacity
		}
	}
}

package api

import (
	"strconv"
	"testing"
)

func FuzzSplitSmallFiles(f *testing.F) {
	const list = `[{"inode":"0004000000000100","version":1,"size":2},{"inode":"0004000000000200","version":2,"size":1}]`
	f.Add(len(list), []byte(list+"abc"))
	f.Add(len(list), []byte(list+"ab"))
	f.Add(len(list), []byte(list+"abcd"))
	f.Add(13, []byte(`[{"size":-1}]`))
	f.Add(-1, []byte("[]"))
	f.Fuzz(func(t *testing.T, length int, raw []byte) {
		files, err := splitSmallFiles(strconv.Itoa(length), raw)
		if err != nil {
			return
		}
		var all []byte
		for _, file := range files {
			if all = append(all, file.Content...); len(file.Content) != file.Size {
				t.Errorf("a file of %d bytes has %d", file.Size, len(file.Content))
			}
		}
		if string(all) != string(raw[length:]) {
			t.Errorf("the contents are %q, want %q", all, raw[length:])
		}
	})
}

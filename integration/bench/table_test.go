package main

import (
	"strings"
	"testing"
)

func TestTableFactorIsAboveOneWhenThisBuildIsBetter(t *testing.T) {
	tab := table{baseline: "old"}
	add := func(r row, column string, who role, samples ...float64) {
		for _, s := range samples {
			tab.add(r, column, who, s)
		}
	}
	copying, put, idle := row{"cp", milliseconds}, row{"PUT", perSecond}, row{"idle", percentOfCore}
	add(copying, "one", loopback, 50)
	add(copying, "weed mount", peerSeaweedFS, 700)
	add(put, "MinIO", peerMinIO, 150)
	add(copying, "one", baseline, 400)
	add(copying, "one", current, 9000, 100, 90) // the median ignores the outlier
	add(copying, "three", current, 800)
	add(copying, "three", baseline, 400)
	add(put, "one", current, 200, 400)
	add(put, "one", baseline, 100)
	add(put, "three", current, 50)
	add(put, "three", baseline, 200)
	add(idle, "one", current, 0)
	add(idle, "one", baseline, 1)
	add(idle, "three", baseline, 4) // the run ended before the other sample

	var out strings.Builder
	if err := tab.print(&out); err != nil {
		t.Fatal(err)
	}
	var got string
	for line := range strings.Lines(out.String()) {
		got += strings.Join(strings.Fields(line), " ") + "\n"
	}
	const want = `| one | three
loopback SeaweedFS MinIO | this build old factor | this build old factor
cp ms 50.0 700 - | 100 400 4.00 | 800 400 0.50
PUT /s - - 150 | 300 100 3.00 | 50.0 200 0.25
idle % of a core - - - | 0.00 1.00 - | - 4.00 -
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

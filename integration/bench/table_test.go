package main

import (
	"strings"
	"testing"
)

func TestTableFactorIsAboveOneWhenThisBuildIsBetter(t *testing.T) {
	tab := table{}
	add := func(r row, where, who string, samples ...float64) {
		for _, s := range samples {
			tab.add(r, where, who, s)
		}
	}
	copying, put, idle := row{"cp", milliseconds}, row{"PUT", perSecond}, row{"idle", percentOfCore}
	add(copying, "one", "loopback", 50)
	add(put, "one", "MinIO", 150)
	add(copying, "one", "old", 400)
	add(copying, "one", string(current), 9000, 100, 90) // the median ignores the outlier
	add(copying, "three", string(current), 800)
	add(copying, "three", "old", 400)
	add(put, "one", string(current), 200, 400)
	add(put, "one", "old", 100)
	add(put, "three", string(current), 50)
	add(put, "three", "old", 200)
	add(idle, "one", string(current), 0)
	add(idle, "one", "old", 1)
	add(idle, "three", "old", 4) // the run ended before the other sample

	var out strings.Builder
	if err := tab.print(&out); err != nil {
		t.Fatal(err)
	}
	var got string
	for line := range strings.Lines(out.String()) {
		got += strings.Join(strings.Fields(line), " ") + "\n"
	}
	const want = `this build loopback MinIO old
cp one ms 100 ±10% 50.0 (0.50) - 400 (4.00)
cp three ms 800 - - 400 (0.50)
PUT one /s 300 ±33% - 150 (2.00) 100 (3.00)
PUT three /s 50.0 - - 200 (0.25)
idle one % of a core 0.00 - - 1.00
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

package recovery

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// Print shows a report to a person.
func (r *Report) Print(out io.Writer) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "node %s of cluster %s\n", r.Node, r.Cluster)
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "partition\treplica\tlast entry\tterm\twritten\tmembers")
	for _, x := range r.Replicas {
		if x.Unusable != "" {
			fmt.Fprintf(w, "%d\t%s\tunusable: %s\n", x.Partition, x.ID, x.Unusable)
			continue
		}
		var names []string
		for _, m := range x.Members {
			if m.Voter {
				names = append(names, m.ID)
			} else {
				names = append(names, m.ID+" (no vote)")
			}
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%d\t%s\t%s\n", x.Partition, x.ID, x.Last, x.LastTerm, moment(x.At), strings.Join(names, ", "))
	}
	err := w.Flush()
	if err == nil {
		_, err = out.Write(b.Bytes())
	}
	return err
}

func moment(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

// Print shows a plan to a person: what goes on from where, and what may be lost.
func (p *Plan) Print(out io.Writer) error {
	var b bytes.Buffer
	names := make([]string, len(p.Left))
	for i, n := range p.Left {
		names[i] = string(n.Node)
	}
	lost := make([]string, len(p.Lost))
	for i, n := range p.Lost {
		lost[i] = string(n)
	}
	fmt.Fprintf(&b, "cluster %s\nleft:   %s\nlost:   %s\n\n", p.From, strings.Join(names, ", "), strings.Join(lost, ", "))
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "partition\tvoters left\tcontinues on\tfrom entry\tterm\twritten\tmay be lost")
	for i := range p.Partitions {
		x := &p.Partitions[i]
		switch {
		case x.Founded:
			fmt.Fprintf(w, "%d\t0\t%s\tnone\t\t\tEVERYTHING: no replica survives, so it starts empty\n", x.Partition, x.Node)
		case x.Complete():
			fmt.Fprintf(w, "%d\t%d of %d\t%s\t%d\t%d\t%s\tnothing\n", x.Partition, x.VotersLeft, x.Voters, x.Node, x.Last, x.LastTerm, moment(x.At))
		default:
			fmt.Fprintf(w, "%d\t%d of %d\t%s\t%d\t%d\t%s\tchanges acknowledged after entry %d\n", x.Partition, x.VotersLeft, x.Voters, x.Node, x.Last, x.LastTerm, moment(x.At), x.Last)
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	b.WriteByte('\n')
	for _, s := range p.Notes() {
		fmt.Fprintf(&b, "%s\n", s)
	}
	_, err := out.Write(b.Bytes())
	return err
}

// Notes say in sentences what the plan costs.
func (p *Plan) Notes() (list []string) {
	var short, gone int
	var oldest time.Time
	for i := range p.Partitions {
		x := &p.Partitions[i]
		switch {
		case x.Founded:
			gone++
		case !x.Complete():
			short++
			if !x.At.IsZero() && (oldest.IsZero() || x.At.Before(oldest)) {
				oldest = x.At
			}
		}
	}
	total := len(p.Partitions)
	if short > 0 {
		list = append(list, fmt.Sprintf("%d of %d partitions have lost their majority. Changes acknowledged after the last "+
			"entry of the surviving log are lost; their number is unknown. Unacknowledged changes in that log take effect.", short, total))
	}
	if gone > 0 {
		list = append(list, fmt.Sprintf("%d of %d partitions are lost entirely. Names that refer to them will dangle.", gone, total))
	}
	for _, c := range p.Chunks {
		what := fmt.Sprintf("Of the chunk groups of width %d, %d had a copy or shard on a lost node", c.Width, c.Groups)
		if c.Gone > 0 {
			what += fmt.Sprintf("; %d have none left: reads of their chunks fail and report missing data", c.Gone)
		}
		if c.Short > 0 {
			what += fmt.Sprintf("; %d have fewer shards left than data shards: their erasure-coded chunks cannot be read", c.Short)
		}
		if c.Groups > 0 {
			list = append(list, what+". Data that survives on only one node is copied to other nodes once there are any.")
		}
	}
	if short > 0 || gone > 0 {
		list = append(list, "Afterwards, run `bucketdb cluster check` to list any inconsistencies, repeat recent revocations of "+
			"keys and sessions, and resume any mirrors. \"A lost majority\" in docs/operate/recovery.md has the steps.")
	}
	if len(p.Lost) > 0 {
		list = append(list, fmt.Sprintf("Never start the lost nodes again: together they may form a majority of the old "+
			"cluster. Surviving nodes refuse them. To add %s again, start %s with empty directories and -join.", them(len(p.Lost)), them(len(p.Lost))))
	}
	return list
}

func them(n int) string {
	if n == 1 {
		return "it"
	}
	return "them"
}

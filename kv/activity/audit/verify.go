package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// keepMin is the least value of the setting audit-keep.
const keepMin = 30 * 24 * time.Hour

// Files returns the audit file of one node that follows the named one; see Dir.Page.
type Files func(after string) (*vipkvpb.AuditPage, error)

// VerifyCluster checks the cluster's copy of all records, the files of the given nodes, and that neither ends too early
// for the other. A node that does not answer is a finding.
func VerifyCluster(ctx context.Context, c Cluster, nodes map[uint64]Files) (*Report, error) {
	report, copied := &Report{}, map[uint64]Record{}
	for node, files := range nodes { // before the manifest, which then has at least these records
		page, err := files("~")
		if err != nil {
			report.add(Unchecked, fmt.Sprintf("node %d", node), "its files cannot be read: %v", err)
			continue
		}
		copied[node], _ = Parse(page.Copied) // the node may have copied nothing yet
	}
	began := time.Now()
	_, m, err := manifest(ctx, c)
	if err != nil {
		return nil, err
	}
	stored := newVerifier(report, "the cluster's copy")
	for _, e := range m.Extents {
		stored.pruned[e.Node] = e.From > 1
		err := walk(ctx, c, e, func(l *vipkvpb.AuditLine) error {
			stored.add(l.Line, l.Authentic, fmt.Sprintf("the cluster's copy, position %d", l.Position))
			return nil
		}, func() { stored.expire(e.Node) })
		if err != nil {
			return nil, err
		}
	}
	stored.finish()
	for _, node := range slices.Sorted(maps.Keys(copied)) {
		// Retention takes all records of a node only if that has recorded nothing for long.
		if stored.nodes[node] != nil || m.Time.Sub(copied[node].Time) < keepMin-time.Since(began) {
			stored.reaches(node, copied[node].ID, "the node")
		}
		local := newVerifier(report, fmt.Sprintf("the files of node %d", node))
		written, err := local.addFiles(nodes[node], fmt.Sprintf("node %d, ", node))
		if err != nil {
			report.add(Unchecked, local.source, "they cannot be read: %v", err)
			continue
		}
		local.reaches(node, written, "the running node")
		if n := stored.nodes[node]; n != nil {
			for _, run := range slices.Sorted(maps.Keys(n.runs)) {
				if run != written.Run {
					local.reaches(node, ID{run, n.runs[run].last}, stored.source)
				}
			}
		}
	}
	return report, nil
}

// VerifyFiles checks the files of one node by themselves. It cannot tell whether the last run is cut off.
func VerifyFiles(files Files) (*Report, error) {
	v := newVerifier(&Report{}, "the files")
	_, err := v.addFiles(files, "")
	return v.report, err
}

// addFiles checks all files of a node, and returns the newest record that they must have.
func (v *verifier) addFiles(files Files, prefix string) (written ID, err error) {
	for page := (&vipkvpb.AuditPage{More: true}); page.More; {
		if page, err = files(page.File); err != nil {
			return written, err
		}
		written = cmp.Or(written, idOf(page.Written))
		if page.Oldest && page.Pruned { // the node has removed the files that were read so far, and perhaps more
			for node := range v.nodes {
				v.expire(node)
			}
		}
		for _, l := range page.Lines {
			if len(v.nodes) == 0 && page.Pruned {
				r, _ := Parse(l.Line)
				v.pruned[r.Node] = true
			}
			v.add(l.Line, l.Authentic, fmt.Sprintf("%s%s:%d", prefix, page.File, l.Position))
		}
	}
	v.finish()
	return written, nil
}

// VerifyExport checks what Export has written. check says which lines are authentic; see Key.Check.
func VerifyExport(r io.Reader, name string, check func([][]byte) (*vipkvpb.AuditPage, error)) (*Report, error) {
	in, err := input.NewReader(r)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, fileBytes)
	v := newVerifier(&Report{}, name)
	var m Record
	for number, more := 0, true; more; {
		var lines [][]byte
		for size := 0; more && len(lines) < batchMax && size < fileBytes; size += len(scanner.Bytes()) {
			if more = scanner.Scan(); more {
				lines = append(lines, bytes.Clone(bytes.TrimSpace(scanner.Bytes())))
			}
		}
		if err := scanner.Err(); errors.Is(err, bufio.ErrTooLong) {
			return nil, fmt.Errorf("%s:%d: the line %w of %s", name, number+len(lines)+1, input.ErrTooLong, input.FormatSize(fileBytes))
		} else if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, number+len(lines)+1, err)
		}
		page, err := check(lines)
		if err != nil {
			return nil, err
		}
		for i, l := range page.Lines {
			number++
			if r, _ := Parse(lines[i]); m.Act == "" && l.Authentic && r.Act == manifestAct {
				m = r
				for _, e := range m.Extents {
					v.pruned[e.Node] = e.From > 1
				}
			} else if len(lines[i]) > 0 {
				v.add(lines[i], l.Authentic, fmt.Sprintf("%s:%d", name, number))
			}
		}
	}
	v.finish()
	if m.Act == "" {
		v.report.add(Removed, name+":1", "there is no authentic manifest, which says where the export ends")
	}
	for _, e := range m.Extents {
		if n := v.nodes[e.Node]; n != nil && v.pruned[e.Node] && n.first != e.First {
			v.report.add(Removed, name, "the records of node %d begin at %s, not at %s", e.Node, n.first, e.First)
		}
		v.reaches(e.Node, e.Last, "the manifest")
	}
	return v.report, nil
}

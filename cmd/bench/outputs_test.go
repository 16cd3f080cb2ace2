package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckOutputs(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("old.json", []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"-chat -json old.json -svg new.svg":         "",
		"-single idle -json missing/new.json":       "-json: ",
		"-json .":                                   "-json: ",
		"-chat -json old.json -svg missing/c":       "-svg: ",
		"-chat -json new.json -profile old.json":    "-profile: ",
		"-single idle -profile profiles":            "-profile needs -chat",
		"-single online -profile old.json":          "-profile: ",
		"-chat -systems postgres -profile profiles": "-profile needs vipkv",
		"-chat -vipkv-base old":                     "",
		"-chat -systems vipkv-base":                 "-vipkv-base and the system",
		"-chat -subkey-age 1s":                      "-subkey-age must",
		"-chat -only send -svg new.svg":             "-svg draws",
		"-chat -only curve-64 -svg new.svg":         "",
		"-chat -restarts 0":                         "-warm-up must",
		"-chat -keep old.json":                      "-keep: ",
	} {
		o, err := parseFlags(flag.NewFlagSet("bench", flag.ContinueOnError), strings.Fields(args))
		if err == nil {
			err = o.checkOutputs()
		}
		if (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
	files, _ := filepath.Glob("*")
	if text, err := os.ReadFile("old.json"); string(text) != "old" || len(files) != 1 {
		t.Errorf("the checks left %v, and %q (%v) in the earlier report", files, text, err)
	}
}

func TestReportWithoutResultsReplacesNoFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "chat.json")
	system := &chatResult{System: "VIPKV", Error: "context canceled"}
	r := &chatReport{Systems: []*chatResult{system}}
	for _, cells := range []map[string][]figures{nil, {"send": {{rate: 1}}}} {
		system.Cells = cells
		if err := r.save(file, ""); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(file); (err == nil) != (cells != nil) {
			t.Errorf("with the results %v, the file has the error %v", cells, err)
		}
	}
}

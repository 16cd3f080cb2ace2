package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestImportOfFilesAsPeopleHaveThem(t *testing.T) {
	const header = "tenant,conversation,from,client_id,ts,text\r\n"
	const slack = `[{"user": "U01", "type": "message", "ts": "1700000000.000200", "text": "hi <@U02>", "user_profile": {"real_name": "Ada"}},
		{"user": "U02", "type": "message", "subtype": "channel_join", "ts": "1700000000.000900", "text": "<@U02> has joined"}]`
	const telegram = `{"name": "Team", "type": "private_group", "id": 4001, "messages": [
		{"id": 1, "type": "message", "date_unixtime": "1700000000", "from": "Ada", "from_id": "user1", "text": "hi"},
		{"id": 2, "type": "message", "date_unixtime": "1700000060", "from": null, "from_id": "user2", "text": ["see ", {"type": "bold", "text": "this"}]}]}`
	const otherHeaders = "Channel,Author,Message ID,Timestamp,Content\r\nother,ada,1,2023-11-14T22:13:20Z,hi\r\n"
	const newestFirst = header + "acme,back,ada,2,1700000060,second\nacme,back,ada,1,1700000000,first\n"
	const noIDs = "tenant,conversation,from,ts,text\nacme,ids,ada,1700000000,yes\nacme,ids,ada,1700000000,yes\n"
	const november = " --since 2023-11-01T00:00Z --until 2023-12-01T00:00Z"
	unicodeText, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(
		strings.ReplaceAll(header+"acme,售后,张三,1,1700000000,你好\r\n", ",", "\t"))

	cluster := clienttest.Start(t, 1)
	admin := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential(), "import", "--time-zone", "Asia/Shanghai", "--file"}
	acme := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("acme")}
	for _, c := range []struct {
		file, flags string // the flags are separated by two spaces
		code        int
		check       string // a command of the tenant; empty: want is in the output of the import
		want        []string
	}{
		{slack, "--tenant=acme  --conversation=general", cli.ExitOK, "stream read general" + november,
			[]string{`U01     1700000000.000200  {"from":"U01","ts":1700000000,"text":"hi <@U02>"}`, "U02     1700000000.000900"}},
		{slack, "--tenant=acme", cli.ExitUsage, "", []string{"give --conversation NAME"}},
		{telegram, "--tenant=acme", cli.ExitOK, "conversation history Team --user user2",
			[]string{"2023-11-14", `{"from":"Ada","ts":1700000000,"text":"hi"}`, `{"from":"user2","ts":1700000060,"text":"see this"`}},
		{telegram, "--tenant=acme", cli.ExitOK, "conversation history Team --user user2 --text", []string{"user1 (Ada)  hi\n", "user2        see this\n"}},
		{header + "acme,lines,ada,1,1700000000,\"one\n\ttwo\x1b\"\n", "--members", cli.ExitOK, "conversation history lines --user ada --text",
			[]string{"ada     one\n  ", `      two\x1b`}},
		{newestFirst, "--times=original", cli.ExitUsage, "", []string{"after 0 appended messages", "give --sort, which orders the messages by time\n"}},
		{newestFirst, "--times=original  --sort", cli.ExitOK, "stream read back --last 1", []string{"second"}},
		{noIDs, "", cli.ExitOther, "", []string{"or --make-ids"}},
		{noIDs, "--make-ids", cli.ExitOK, "", []string{"appended: 2,"}},
		{noIDs, "--make-ids  --file=part-2.csv", cli.ExitUsage, "", []string{"several files", "cat PART1 PART2"}},
		{telegram, "", cli.ExitUsage, "", []string{"give --tenant NAME"}},
		{otherHeaders, "", cli.ExitOther, "", []string{`found: "Channel", "Author", "Message ID", "Timestamp", "Content"`, "--map"}},
		{otherHeaders, "--tenant=acme  --map=conversation=Channel,from=Author,client_id=Message ID,ts=Timestamp,text=Content", cli.ExitOK,
			"stream read other", []string{`{"from":"ada","ts":1700000000,"text":"hi"}`}},
		{`{"tenant":"acme","conversation":"slack","from":"U01","client_id":"1","ts":"1700000000.250200","text":"hi"}`, "--times=original",
			cli.ExitOK, "stream read slack --json" + november, []string{`"time_ms":1700000000250`}},
		{header + "acme,\xbf\xcd\xb7\xfe,\xd5\xc5\xc8\xfd,1,2023-11-14T22:13:20+08:00,\xc4\xe3\xba\xc3\r\n", "--encoding=gbk", cli.ExitOK,
			"stream read 客服", []string{`{"from":"张三","ts":1699971200,"text":"你好"}`}},
		{unicodeText, "", cli.ExitOK, "stream read 售后", []string{`{"from":"张三","ts":1700000000,"text":"你好"}`}},
		{"\ufeff" + header + "acme,zh,张三,1,2023/11/14 22:13,你好\r\n", "", cli.ExitOK, "stream read zh", []string{`"ts":1699971180`}},
		{"\ufeff" + strings.ReplaceAll(header, ",", ";") + "acme;de;Jörg;1;14.11.2023 22:13;Hallo, Welt\r\n", "", cli.ExitOK, "stream read de",
			[]string{`{"from":"Jörg","ts":1699971180,"text":"Hallo, Welt"}`}},
		{header + "acme,de2,Jörg,1,01.02.2024 22:13,x\r\n", "", cli.ExitOther, "", []string{"--time-format '%d.%m.%Y %H:%M' or"}},
		{header + "acme,de2,Jörg,1,01.02.2024 22:13,x\r\n", "--time-format=%d.%m.%Y %H:%M", cli.ExitOK, "stream read de2", []string{`"ts":1706796780`}},
		{strings.TrimSuffix(header, "\n") + "acme,cr,a,1,1700000000,x\racme,cr,a,2,1700000000,y\racme,cr2,a,3,1700000000,z\r", "", cli.ExitOK, "",
			[]string{"appended: 3,"}},
		{header + "acme,e,ada,1,yesterday,a\r\nAcme,e,ada,2,1700000000,b\r\nacme,,ada,3,1700000000,c\r\n", "--dry-run", cli.ExitOther, "",
			[]string{"has 3 bad lines:\n  line 2: ", "\n  line 3: ", "\n  line 4: "}},
		{header + "acme.,p,a,1,1700000000,x\nacme,p,a,2,1700000000,y\n", "--dry-run", cli.ExitOK, "", []string{"line 3: the tenant differs"}},
	} {
		args := slices.DeleteFunc(slices.Concat(admin, []string{writeFile(t, "f", c.file)}, strings.Split(c.flags, "  ")),
			func(arg string) bool { return arg == "" })
		code, out, errs := vipkv(t, "", args...)
		if code == c.code && c.check != "" {
			_, out, errs = vipkv(t, "", slices.Concat(acme, strings.Fields(c.check))...)
		}
		if code != c.code || slices.ContainsFunc(c.want, func(want string) bool { return !strings.Contains(out+errs, want) }) {
			t.Errorf("%q with %q: exit %d, want %d and %q:\n%s%s", c.file, c.flags, code, c.code, c.want, out, errs)
		}
	}
	day := writeFile(t, "2023-11-14.json", slack)
	expect(t, cli.ExitOK, "members added: 2", "", slices.Concat(admin, []string{filepath.Dir(day), "--tenant", "acme"})...)
	expect(t, cli.ExitOK, "", "", slices.Concat(acme, []string{"conversation", "remove", "Team", "user2"})...)
	again := slices.Concat(admin, []string{writeFile(t, "f", telegram), "--tenant", "acme"})
	expect(t, cli.ExitOK, "  user2 in Team of tenant acme\n", "", again...)
	expect(t, cli.ExitOK, "members added: 1", "", append(again, "--readmit")...)
	expect(t, cli.ExitOK, "", "", slices.Concat(acme, []string{"conversation", "remove", "Team", "user1", "user2"})...)
	expect(t, cli.ExitOK, "", "", slices.Concat(acme, []string{"stream", "delete", "Team"})...)
	expect(t, cli.ExitOK, "makes them anew)\n  Team of tenant acme\n", "", again...)
	expect(t, cli.ExitOK, "members added: 2", "", append(again, "--reimport-deleted")...)
}

func TestConfigWithFlagSpellingOrOddSpaces(t *testing.T) {
	var cfg start.NodeConfig
	if err := start.ReadConfig(writeFile(t, "c.yaml", "locality: zone=a, rack=3\n"), &cfg); err != nil || fmt.Sprint(cfg.Locality) != "map[rack:3 zone:a]" {
		t.Errorf("%v, %v", cfg.Locality, err)
	}
	for text, want := range map[string]string{
		"# a node\ndata:\u00a0store\nkeyfile: k\n": "line 2 has a no-break space",
		"locality:\n\u00a0\u00a0zone: a\n":         "line 2 has a no-break space",
		"data: d\nlocality: zone\n":                `line 2: "zone" is not key=value`,
	} {
		expect(t, cli.ExitUsage, want, "", "start", "--config", writeFile(t, "c.yaml", text))
	}
}

func TestHugeFilesAreRefusedByTheirSize(t *testing.T) {
	huge := writeFile(t, "huge", "")
	if err := os.Truncate(huge, 6<<30); err != nil { // sparse
		t.Fatal(err)
	}
	cluster := clienttest.Start(t, 1)
	for _, line := range []string{"start --config F", "kv get k --credential @F", "import --file - --credentials F", "import --dry-run --file F",
		"import --format export --dry-run --file F", "tenant verify-shred F", "token sign F --role r", "kv commit F"} {
		args := strings.Fields(strings.ReplaceAll(line, "F", huge) + " -e " + cluster.Endpoints()[0])
		if code, _, errs := vipkv(t, "", args...); code == cli.ExitOK || !strings.Contains(errs, "is longer than") {
			t.Errorf("%s: exit %d: %.200s", line, code, errs)
		}
	}
	expect(t, cli.ExitUsage, "longer than the limit of 2", "    ", "chaos", "check", "-", "--max-size", "2")
}

func TestCommitWithTooManyMutationsIsAUsageError(t *testing.T) {
	expect(t, cli.ExitUsage, "mutation 100001", `{"mutations":[`+strings.Repeat("{},", 199_999)+"{}]}", "kv", "commit", "-")
}

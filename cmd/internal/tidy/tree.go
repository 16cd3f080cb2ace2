package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Offence is a violation of a rule.
type Offence struct {
	Where string // file:line, or a folder
	What  string // the violation, and often its remedy
}

func (o Offence) String() string { return o.Where + ": " + o.What }

// source is one Go file.
type source struct {
	path      string // relative to the repository's root, with slashes
	folder    string
	test      bool // true for a _test.go file, and for any file of a package such as enginetest
	generated bool
	file      *ast.File
	imports   []importSpec
}

type importSpec struct {
	path string
	line int
}

// Tree holds the files of the repository for the checks.
type Tree struct {
	fset        *token.FileSet
	sources     []*source
	texts       map[string][]byte // the content of all text files, by path
	binaries    []string          // the paths of all other files
	parseErrors []Offence         // files that do not parse
}

func newTree() *Tree { return &Tree{fset: token.NewFileSet(), texts: map[string][]byte{}} }

// Load reads all files below root except git's data and build output. It parses each Go file regardless of its build
// tags.
func Load(root string) (*Tree, error) {
	t := newTree()
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		if d.IsDir() {
			if slices.Contains([]string{".git", "bin", "dist", ".vipkv"}, rel) {
				return filepath.SkipDir
			}
			return nil
		}
		if !d.Type().IsRegular() || rel == ".git" { // in a linked work tree, .git is a file
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		t.add(rel, text)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the tree: %w", err)
	}
	slices.SortFunc(t.sources, func(a, b *source) int { return strings.Compare(a.path, b.path) })
	return t, nil
}

// add adds a file to the tree, and parses it if it is a Go file.
func (t *Tree) add(name string, text []byte) {
	// Like git, treat a file as binary if its first 8000 bytes contain a zero byte.
	if !bytes.Contains(text[:min(len(text), 8000)], []byte{0}) {
		t.texts[name] = text
	} else {
		t.binaries = append(t.binaries, name)
	}
	if !strings.HasSuffix(name, ".go") {
		return
	}
	s := &source{path: name, folder: path.Dir(name)}
	base := path.Base(s.folder)
	s.test = strings.HasSuffix(name, "_test.go") || (base != "test" && strings.HasSuffix(base, "test"))
	file, err := parser.ParseFile(t.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.parseErrors = append(t.parseErrors, Offence{name, "does not parse: " + err.Error()})
		return
	}
	s.file, s.generated = file, ast.IsGenerated(file)
	for _, spec := range file.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			t.parseErrors = append(t.parseErrors, Offence{name, "bad import " + spec.Path.Value})
			continue
		}
		s.imports = append(s.imports, importSpec{path: p, line: t.line(spec.Pos())})
	}
	t.sources = append(t.sources, s)
}

func (t *Tree) line(p token.Pos) int { return t.fset.Position(p).Line }

func (t *Tree) location(s *source, p token.Pos) string {
	return fmt.Sprintf("%s:%d", s.path, t.line(p))
}

// within reports whether name is the folder or a path below it.
func within(name, folder string) bool { return name == folder || strings.HasPrefix(name, folder+"/") }

func withinAny(name string, folders []string) bool {
	return slices.ContainsFunc(folders, func(f string) bool { return within(name, f) })
}

// moduleFolder returns the folder of an import path in this module. ok is false for other modules.
func moduleFolder(importPath string) (folder string, ok bool) {
	if importPath == module {
		return ".", true
	}
	return strings.CutPrefix(importPath, module+"/")
}

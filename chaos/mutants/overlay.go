package mutants

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	faultImport = `; import "github.com/vipkv/vipkv/proto/fault"`
	// listFile is the file of package fault that lists the mutants of a build.
	listFile = "proto/fault/mutants.go"
)

// Write applies all mutants to the source below root. It writes the edited files into dir, and returns the path of the
// file for the flag -overlay. If dir is inside the module, its name must begin with an underscore, so that the go
// command finds no packages in it.
func Write(root, dir string) (overlay string, err error) {
	files, err := apply(root, All())
	if err != nil {
		return "", err
	}
	if root, err = filepath.Abs(root); err != nil {
		return "", err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, text := range files {
		to := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(to, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(root, filepath.FromSlash(name))] = to
	}
	b, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return "", err
	}
	overlay = filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, b, 0o644)
}

// apply returns the texts of the edited files, by their paths relative to root.
func apply(root string, mutants []Mutant) (map[string]string, error) {
	t := tree{root: root, folders: map[string][]*file{}}
	var errs []error
	for _, m := range mutants {
		for _, e := range m.Edits {
			if err := t.add(m.Name, e); err != nil {
				errs = append(errs, fmt.Errorf("mutant %s: %s: %w", m.Name, e.In, err))
			}
		}
	}
	out := map[string]string{listFile: listFileSource(mutants)}
	for _, files := range t.folders {
		for _, f := range files {
			if len(f.changes) == 0 {
				continue
			}
			text, err := f.edited()
			out[f.path], errs = text, append(errs, err)
		}
	}
	return out, errors.Join(errs...)
}

// listFileSource returns the source of listFile in a build with these mutants.
func listFileSource(mutants []Mutant) string {
	var names []string
	for _, m := range mutants {
		names = append(names, m.Name)
	}
	const head = "//go:build chaos\n\npackage fault\n\n"
	return head + fmt.Sprintf("func mutants() []string { return %#v }\n", names)
}

// tree holds the parsed files of the folders that have edits.
type tree struct {
	root    string
	folders map[string][]*file
}

// file is a parsed source file, with the changes that the mutants make to it.
type file struct {
	path    string // relative to the root, with slashes
	text    string
	ast     *ast.File
	changes []change
}

// change is an Edit that has been located in its file: it replaces file.text[from:to] with newText.
type change struct {
	mutant   string
	from, to int
	newText  string
}

// add locates the text of an edit and records the change in its file.
func (t *tree) add(mutant string, e Edit) error {
	if !strings.Contains(e.New, "MUTANT") {
		return fmt.Errorf("the new text %q has no MUTANT: it would always be on", e.New)
	}
	dot := strings.LastIndex(e.In, "/") + 1
	dot += strings.Index(e.In[dot:], ".")
	folder, name := e.In[:dot], e.In[dot+1:]
	files, err := t.files(folder)
	if err != nil {
		return err
	}
	for _, f := range files {
		from, to, ok := f.findFunction(name)
		if !ok {
			continue
		}
		body := f.text[from:to]
		if n := strings.Count(body, e.Old); n != 1 {
			return fmt.Errorf("the text %q must occur once in the function, not %d times (%s)",
				e.Old, n, f.path)
		}
		from += strings.Index(body, e.Old)
		newText := strings.ReplaceAll(e.New, "MUTANT", fmt.Sprintf("fault.On(%q)", mutant))
		f.changes = append(f.changes, change{mutant, from, from + len(e.Old), newText})
		return nil
	}
	return fmt.Errorf("%s has no function %s", folder, name)
}

// files parses the files of a folder, except for tests.
func (t *tree) files(folder string) ([]*file, error) {
	if files, ok := t.folders[folder]; ok {
		return files, nil
	}
	names, err := filepath.Glob(filepath.Join(t.root, filepath.FromSlash(folder), "*.go"))
	if err != nil {
		return nil, err
	}
	var files []*file
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		rel := path.Join(folder, filepath.Base(name))
		files = append(files, &file{path: rel, text: string(text), ast: parsed})
	}
	t.folders[folder] = files
	return files, nil
}

// findFunction returns the byte offsets of the start and end of a function. A method is named type.method.
func (f *file) findFunction(name string) (from, to int, ok bool) {
	for _, d := range f.ast.Decls {
		if d, ok := d.(*ast.FuncDecl); ok && nameOf(d) == name {
			return int(d.Pos() - f.ast.FileStart), int(d.End() - f.ast.FileStart), true
		}
	}
	return 0, 0, false
}

func nameOf(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	recv := f.Recv.List[0].Type
	if star, ok := recv.(*ast.StarExpr); ok {
		recv = star.X
	}
	if id, ok := recv.(*ast.Ident); ok {
		return id.Name + "." + f.Name.Name
	}
	return "" // mutants cannot edit methods of generic types
}

// edited returns the file's text with all changes applied. It adds an import of package fault if the file has none.
func (f *file) edited() (string, error) {
	slices.SortFunc(f.changes, func(a, b change) int { return a.from - b.from })
	var out strings.Builder
	at := int(f.ast.Name.End() - f.ast.FileStart)
	out.WriteString(f.text[:at])
	if !strings.Contains(f.text, `/proto/fault"`) {
		out.WriteString(faultImport)
	}
	prevMutant := ""
	for _, c := range f.changes {
		if c.from < at {
			return "", fmt.Errorf("mutants %s and %s: edits of %s overlap",
				prevMutant, c.mutant, f.path)
		}
		out.WriteString(f.text[at:c.from])
		out.WriteString(c.newText)
		at, prevMutant = c.to, c.mutant
	}
	out.WriteString(f.text[at:])
	return out.String(), nil
}

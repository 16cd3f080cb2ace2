package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"unicode/utf8"
)

// Size is a measurement, such as the length of a function, that exceeds its limit.
type Size struct {
	// Kind is the quantity that was measured:
	//   - "file", "function": its number of lines
	//   - "lines": the number of code lines in a folder that are wider than lineColumns; the limit is 0
	//   - "columns": the width of a file's longest line
	//   - "interface": its number of methods
	//   - "exported": the number of exported names in a package
	//   - "parameters": the number of parameters of a function
	Kind   string
	Where  string // file, file:name or folder; has no line number, so it stays valid when lines move
	Actual int    // the measured size
	Limit  int
	Hard   int // limit that applies even with a row in ratchet.tsv; 0: none
}

// key identifies the row of s in ratchet.tsv.
func (s Size) key() string { return s.Kind + "\t" + s.Where }

// Sizes returns all sizes that exceed their limit: first those of each file, then those of each folder.
func Sizes(t *Tree) []Size {
	var out []Size
	longLines := map[string]int{}
	exported := map[string]int{}
	for _, s := range t.sources {
		if s.test || s.generated || slices.Contains(tableFiles(), s.path) {
			continue
		}
		lines := bytes.Split(bytes.TrimSuffix(s.text, []byte("\n")), []byte("\n"))
		if len(lines) > fileLines {
			out = append(out, Size{"file", s.path, len(lines), fileLines, fileLinesHard})
		}
		widest := 0
		for _, l := range lines {
			n := utf8.RuneCount(l)
			widest = max(widest, n)
			if n > lineColumns && !bytes.HasPrefix(bytes.TrimSpace(l), []byte("//")) {
				longLines[s.folder]++
			}
		}
		if widest > lineColumnsMax {
			out = append(out, Size{"columns", s.path, widest, lineColumnsMax, 0})
		}
		out = append(out, declarationSizes(t, s)...)
		exported[s.folder] += exportedNames(s.file)
	}
	for _, f := range t.folders() {
		if longLines[f] > 0 {
			out = append(out, Size{"lines", f, longLines[f], 0, 0})
		}
		if exported[f] > exportedMax {
			out = append(out, Size{"exported", f, exported[f], exportedMax, 0})
		}
	}
	return out
}

func declarationSizes(t *Tree, s *source) []Size {
	var out []Size
	for _, d := range s.file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			out = append(out, functionSizes(t, s, f)...)
		}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		spec, ok := n.(*ast.TypeSpec)
		if !ok {
			return true
		}
		if i, ok := spec.Type.(*ast.InterfaceType); ok && i.Methods.NumFields() > interfaceMax {
			where := s.path + ":" + spec.Name.Name
			out = append(out, Size{"interface", where, i.Methods.NumFields(), interfaceMax, 0})
		}
		return true
	})
	return out
}

func functionSizes(t *Tree, s *source, f *ast.FuncDecl) []Size {
	var out []Size
	where := s.path + ":" + functionName(f)
	if n := f.Type.Params.NumFields(); n > parameterMax {
		out = append(out, Size{"parameters", where, n, parameterMax, 0})
	}
	if f.Body == nil || isTable(f) {
		return out
	}
	if n := t.line(f.End()) - t.line(f.Pos()) + 1; n > functionLines {
		out = append(out, Size{"function", where, n, functionLines, 0})
	}
	return out
}

// isTable reports whether a function only returns a composite literal. Such a function may have any length.
func isTable(f *ast.FuncDecl) bool {
	if len(f.Body.List) != 1 {
		return false
	}
	r, ok := f.Body.List[0].(*ast.ReturnStmt)
	if !ok || len(r.Results) != 1 {
		return false
	}
	_, ok = r.Results[0].(*ast.CompositeLit)
	return ok
}

// functionName returns the name of a function, or Type.Method for a method.
func functionName(f *ast.FuncDecl) string {
	if f.Recv == nil || len(f.Recv.List) == 0 {
		return f.Name.Name
	}
	return receiverName(f.Recv.List[0].Type) + "." + f.Name.Name
}

func receiverName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiverName(e.X)
	case *ast.IndexExpr:
		return receiverName(e.X)
	case *ast.IndexListExpr:
		return receiverName(e.X)
	case *ast.Ident:
		return e.Name
	}
	return "?"
}

// exportedNames counts exported top-level names, without methods.
func exportedNames(f *ast.File) int {
	n := 0
	count := func(names ...*ast.Ident) {
		for _, name := range names {
			if name.IsExported() {
				n++
			}
		}
	}
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				count(d.Name)
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					count(spec.Name)
				case *ast.ValueSpec:
					if d.Tok == token.CONST || d.Tok == token.VAR {
						count(spec.Names...)
					}
				}
			}
		}
	}
	return n
}

// CheckRatchet compares sizes with the rows of ratchet.tsv. It reports sizes that are new, have grown or exceed a hard
// limit, and rows that can be lowered or removed.
func CheckRatchet(sizes []Size, ratchet map[string]int) []Offence {
	var out []Offence
	seen := map[string]bool{}
	for _, s := range sizes {
		seen[s.key()] = true
		if message := s.violation(ratchet); message != "" {
			out = append(out, Offence{s.Where, s.Kind + ": " + message})
		}
	}
	for key := range ratchet {
		if !seen[key] {
			out = append(out, Offence{key, "is within its limit now: run with -update"})
		}
	}
	slices.SortFunc(out, func(a, b Offence) int { return strings.Compare(a.String(), b.String()) })
	return out
}

// violation describes how s violates its limit or its row in ratchet.tsv. It returns "" if the row has exactly the
// measured size.
func (s Size) violation(ratchet map[string]int) string {
	recorded, listed := ratchet[s.key()]
	switch {
	case s.Hard > 0 && s.Actual > s.Hard:
		return fmt.Sprintf("%d, over the hard limit of %d: split it", s.Actual, s.Hard)
	case !listed && s.Kind == "lines":
		return fmt.Sprintf("%d are wider than %d columns", s.Actual, lineColumns)
	case !listed:
		return fmt.Sprintf("%d, the limit is %d", s.Actual, s.Limit)
	case s.Actual > recorded:
		return fmt.Sprintf("%d, it was %d and may only shrink", s.Actual, recorded)
	case s.Actual < recorded:
		return fmt.Sprintf("%d, better than the %d in ratchet.tsv: run with -update", s.Actual, recorded)
	}
	return ""
}

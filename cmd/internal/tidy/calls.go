package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Calls checks code outside tests for banned calls, for init functions, and for panics. A panic is allowed only as an
// assertion (see assertionNames and isAssertion), or as an exception that policy.go lists.
func Calls(t *Tree) []Offence {
	var out []Offence
	for _, s := range t.sources {
		if s.test || s.generated {
			continue
		}
		out = append(out, checkBannedCalls(t, s)...)
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if f.Name.Name == "init" && f.Recv == nil {
				message := "init: move this work to New, or to another function that is called explicitly"
				out = append(out, Offence{t.location(s, f.Pos()), message})
			}
			_, allowed := panicsAllowed()[s.path+":"+functionName(f)]
			allowed = allowed || withinAny(s.folder, panicFolders())
			if !allowed && !assertionNames().MatchString(f.Name.Name) {
				out = append(out, checkPanics(t, s, f)...)
			}
		}
	}
	return out
}

// checkBannedCalls reports the uses of bannedCalls in a file.
func checkBannedCalls(t *Tree, s *source) []Offence {
	var out []Offence
	names := importNames(s.file)
	ast.Inspect(s.file, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		x, ok := sel.X.(*ast.Ident)
		if !ok {
			return true
		}
		for _, b := range bannedCalls() {
			if names[x.Name] != b.pkg || !regexp.MustCompile(b.name).MatchString(sel.Sel.Name) {
				continue
			}
			if withinAny(s.path, b.except) {
				continue
			}
			message := fmt.Sprintf("%s.%s: use %s", x.Name, sel.Sel.Name, b.instead)
			out = append(out, Offence{t.location(s, sel.Pos()), message})
		}
		return true
	})
	return out
}

// importNames maps the local names of a file's imports to their paths.
func importNames(f *ast.File) map[string]string {
	names := map[string]string{}
	for _, spec := range f.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue
		}
		name := path.Base(p)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		names[name] = p
	}
	return names
}

// checkPanics reports the calls of panic in f, except assertions.
func checkPanics(t *Tree, s *source, f *ast.FuncDecl) []Offence {
	var out []Offence
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		if id, ok := call.Fun.(*ast.Ident); ok && id.Name == "panic" && !isAssertion(call) {
			message := "panic: use invariant.Broken for a bug, and return an error for anything else"
			out = append(out, Offence{t.location(s, call.Pos()), message})
		}
		return true
	})
	return out
}

// isAssertion reports whether a call of panic has a message that begins with "invariant". The message may be the first
// argument of a call such as fmt.Sprintf.
func isAssertion(call *ast.CallExpr) bool {
	if len(call.Args) != 1 {
		return false
	}
	e := call.Args[0]
	if c, ok := e.(*ast.CallExpr); ok && len(c.Args) > 0 {
		e = c.Args[0]
	}
	return literalHasPrefix(e, "invariant")
}

// literalHasPrefix reports whether e is a string literal that begins with prefix.
func literalHasPrefix(e ast.Expr, prefix string) bool {
	lit, ok := e.(*ast.BasicLit)
	return ok && strings.HasPrefix(strings.Trim(lit.Value, "\"`"), prefix)
}

// State checks that there are no mutable package-level variables.
func State(t *Tree) []Offence {
	var out []Offence
	for _, s := range t.sources {
		if s.test || s.generated || withinAny(s.folder, stateAllowed()) {
			continue
		}
		for _, d := range s.file.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}
			for _, spec := range g.Specs {
				if v, ok := spec.(*ast.ValueSpec); ok && !hasEmbedDirective(g, v) {
					out = append(out, checkVariables(t, s, v)...)
				}
			}
		}
	}
	return out
}

// checkVariables reports the package-level variables in v, except those that are constant by convention or listed in
// varsAllowed.
func checkVariables(t *Tree, s *source, v *ast.ValueSpec) []Offence {
	var out []Offence
	for i, name := range v.Names {
		_, allowed := varsAllowed()[s.folder+" "+name.Name]
		if name.Name == "_" || allowed || (i < len(v.Values) && isConstant(v.Values[i])) {
			continue
		}
		const instead = "make it a constant, a function, or a field"
		message := fmt.Sprintf("var %s: package-level state; %s", name.Name, instead)
		out = append(out, Offence{t.location(s, name.Pos()), message})
	}
	return out
}

// isConstant reports whether e initialises a variable that is constant by convention: an error sentinel, or the result
// of a function whose name begins with Must or must.
func isConstant(e ast.Expr) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	switch f := call.Fun.(type) {
	case *ast.SelectorExpr:
		x, ok := f.X.(*ast.Ident)
		if !ok {
			return false
		}
		sentinel := x.Name == "errors" && f.Sel.Name == "New" || x.Name == "fmt" && f.Sel.Name == "Errorf"
		return sentinel || strings.HasPrefix(f.Sel.Name, "Must")
	case *ast.Ident:
		return strings.HasPrefix(f.Name, "must")
	}
	return false
}

func hasEmbedDirective(g *ast.GenDecl, v *ast.ValueSpec) bool {
	embeds := func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, "//go:embed ") }
	for _, c := range []*ast.CommentGroup{g.Doc, v.Doc} {
		if c != nil && slices.ContainsFunc(c.List, embeds) {
			return true
		}
	}
	return false
}

// Tests checks that tests do not sleep, and that a skipped test names the capability that it lacks, as in
// t.Skip("needs root").
func Tests(t *Tree) []Offence {
	var out []Offence
	for _, s := range t.sources {
		if !s.test {
			continue
		}
		names := importNames(s.file)
		rapidFuncs := rapidFunctions(s.file)
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			if message := checkTestCall(s, names, rapidFuncs, call); message != "" {
				out = append(out, Offence{t.location(s, call.Pos()), message})
			}
			return true
		})
	}
	return out
}

// checkTestCall describes the rule that a call in a test violates, or returns "". The parameters names and rapidFuncs
// are the results of importNames and rapidFunctions for the file.
func checkTestCall(
	s *source, names map[string]string, rapidFuncs []ast.Node, call *ast.CallExpr,
) string {
	sel, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	x, ok := sel.X.(*ast.Ident)
	if !ok {
		return ""
	}
	switch sel.Sel.Name {
	case "Sleep":
		if names[x.Name] == "time" && !within(s.folder, "chaos") && !usesSynctest(s) {
			return "time.Sleep: wait for the event, or use testing/synctest"
		}
	case "SkipNow", "Skip", "Skipf":
		inRapidFunc := slices.ContainsFunc(rapidFuncs, func(n ast.Node) bool {
			return n.Pos() <= call.Pos() && call.Pos() < n.End()
		})
		// Types are not known here, so recognize a testing.TB by its usual variable names.
		isTB := slices.Contains([]string{"t", "b", "f", "tb"}, x.Name)
		if isTB && !inRapidFunc && !statesNeed(call) {
			return `skips without naming the missing capability: begin the message with "needs "`
		}
	}
	return ""
}

// rapidFunctions returns the functions with a *rapid.T parameter. These are property tests of the library rapid. In
// such a function, Skip discards one generated input and does not skip the test.
func rapidFunctions(f *ast.File) []ast.Node {
	var out []ast.Node
	ast.Inspect(f, func(n ast.Node) bool {
		var params *ast.FieldList
		switch n := n.(type) {
		case *ast.FuncDecl:
			params = n.Type.Params
		case *ast.FuncLit:
			params = n.Type.Params
		default:
			return true
		}
		for _, p := range params.List {
			if types.ExprString(p.Type) == "*rapid.T" {
				out = append(out, n)
			}
		}
		return true
	})
	return out
}

// usesSynctest reports whether the file imports testing/synctest. Its tests may sleep, because their time is virtual.
func usesSynctest(s *source) bool {
	synctest := func(i importSpec) bool { return i.path == "testing/synctest" }
	return slices.ContainsFunc(s.imports, synctest)
}

// statesNeed reports whether a skip names the capability that the test needs.
func statesNeed(call *ast.CallExpr) bool {
	return len(call.Args) > 0 && literalHasPrefix(call.Args[0], "needs ")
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

package tidy

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

// Layers checks the imports of each package against the tables in policy.go. It also checks that each package belongs
// to a layer, and that PURE packages start no goroutines.
func Layers(t *Tree) []Offence {
	var out []Offence
	for _, s := range t.sources {
		for _, i := range s.imports {
			for _, message := range checkImport(s, i.path) {
				out = append(out, Offence{fmt.Sprintf("%s:%d", s.path, i.line), message})
			}
		}
		if slices.Contains(purePackages(), s.folder) && !s.test {
			out = append(out, checkNoGoroutines(t, s)...)
		}
		if s.folder != "." && layerOf(s.folder) == nil && !within(s.folder, "tools") {
			out = append(out, Offence{s.path, "has no layer: add its folder to layers in policy.go"})
		}
		if within(s.folder, "kv") && layerIn(kvFolders(), s.folder) == nil {
			out = append(out, Offence{s.path, "is in none of the folders of kv: see kvFolders in policy.go"})
		}
	}
	return out
}

// layerOf returns the layer of a folder, or nil.
func layerOf(folder string) *layer { return layerIn(layers(), folder) }

// layerIn returns the element of a table that contains a folder, or nil.
func layerIn(table []layer, folder string) *layer {
	for _, f := range table {
		if within(folder, f.path) {
			return &f
		}
	}
	return nil
}

// checkImport returns a message for each rule that the file s violates by importing the package target.
func checkImport(s *source, target string) []string {
	var out []string
	for _, r := range restrictions() {
		if within(target, r.target) {
			if !withinAny(s.folder, r.only) && !(s.test && r.target == "testing") {
				out = append(out, fmt.Sprintf("imports %s: %s", target, r.why))
			}
		}
	}
	if !s.test && slices.Contains(purePackages(), s.folder) &&
		slices.Contains(impureImports(), target) {
		const instead = "let the caller supply time and randomness, and perform I/O"
		out = append(out, fmt.Sprintf("is PURE and imports %s: %s", target, instead))
	}
	folder, inModule := moduleFolder(target)
	if inModule {
		out = append(out, checkLayer(s, folder)...)
	}
	if inModule && !s.test {
		out = append(out, checkKVFolder(s, folder)...)
	}
	if r, ok := importRuleOf(s.folder); ok && !s.test {
		if inModule && r.only != nil && !withinAny(folder, r.only) && !within(folder, r.from) {
			out = append(out, fmt.Sprintf("imports %s: %s", folder, r.why))
		}
		// Outside the standard library, the first element of an import path contains a dot.
		thirdParty := !inModule && strings.Contains(strings.SplitN(target, "/", 2)[0], ".")
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(target, prefix) }
		if thirdParty && r.external != nil && !slices.ContainsFunc(r.external, hasPrefix) {
			out = append(out, fmt.Sprintf("imports %s: %s", target, r.why))
		}
	}
	return out
}

// importRuleOf returns the most specific rule that covers a folder.
func importRuleOf(folder string) (rule importRule, ok bool) {
	for _, r := range importRules() {
		if within(folder, r.from) && len(r.from) > len(rule.from) {
			rule, ok = r, true
		}
	}
	return rule, ok
}

// checkKVFolder returns a message if the order of kvFolders forbids the file s to import the given folder.
func checkKVFolder(s *source, folder string) []string {
	from, to := layerIn(kvFolders(), s.folder), layerIn(kvFolders(), folder)
	if from == nil || to == nil || from.path == to.path || from.level > to.level {
		return nil
	}
	return []string{fmt.Sprintf("imports %s, but %s is not below %s: declare an interface", folder, to.path, from.path)}
}

// checkLayer returns a message if the layers forbid the file s to import the given folder of this module.
func checkLayer(s *source, folder string) []string {
	from, to := layerOf(s.folder), layerOf(folder)
	switch {
	case to == nil:
		return []string{fmt.Sprintf("imports %s, which has no layer", folder)}
	case from == nil || from.path == to.path:
		return nil
	case from.level > to.level:
		return nil
	case from.level == to.level:
		const instead = "declare an interface instead, and let kv/node/member supply the implementation"
		return []string{fmt.Sprintf("imports its sibling %s: %s", folder, instead)}
	}
	return []string{fmt.Sprintf("imports %s from a higher layer", folder)}
}

func checkNoGoroutines(t *Tree, s *source) []Offence {
	var out []Offence
	ast.Inspect(s.file, func(n ast.Node) bool {
		if g, ok := n.(*ast.GoStmt); ok {
			out = append(out, Offence{t.location(s, g.Pos()), "is PURE and starts a goroutine"})
		}
		return true
	})
	return out
}

// SameCores checks that the simulator (chaos/sim) runs the same core code as the product (cmd/vipkv). Both must import
// every package in corePackages, directly or indirectly. Imports in the test files of these two packages count too.
func SameCores(t *Tree) []Offence {
	var out []Offence
	for _, root := range []string{"cmd/vipkv", "chaos/sim"} {
		seen := t.linkedBy(root, true)
		for _, core := range corePackages() {
			if !seen[core] {
				out = append(out, Offence{root, "does not import the core package " + core})
			}
		}
	}
	return out
}

// SmallSDK checks that users' programs do not link the messages between nodes, also not through another package.
func SmallSDK(t *Tree) []Offence {
	const sdk, internal = "kv/client", "proto/vipkv/node/v1"
	if t.linkedBy(sdk, false)[internal] {
		return []Offence{{sdk, "links " + internal + ": go list -deps ./" + sdk + " shows through which packages"}}
	}
	return nil
}

// linkedBy returns the folders of this module that root imports, directly or indirectly. withTests adds the imports of its own tests.
func (t *Tree) linkedBy(root string, withTests bool) map[string]bool {
	imports := map[string][]string{}
	for _, s := range t.sources {
		for _, i := range s.imports {
			folder, inModule := moduleFolder(i.path)
			if inModule && (!strings.HasSuffix(s.path, "_test.go") || withTests && s.folder == root) {
				imports[s.folder] = append(imports[s.folder], folder)
			}
		}
	}
	seen, todo := map[string]bool{}, []string{root}
	for len(todo) > 0 {
		folder := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if !seen[folder] {
			seen[folder] = true
			todo = append(todo, imports[folder]...)
		}
	}
	return seen
}

package apidoc

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
)

const module = "github.com/atollhq/atoll/"

// fieldComments returns the comments on the struct fields of a directory's package, by "Type.Field".
func fieldComments(dir string) (map[string]string, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	found := map[string]string{}
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		for node := range ast.Preorder(file) {
			named, ok := node.(*ast.TypeSpec)
			if !ok {
				continue
			}
			body, ok := named.Type.(*ast.StructType)
			if !ok {
				continue
			}
			for _, field := range body.Fields.List {
				// Markers for generators, such as +optional, follow the text.
				text, _, _ := strings.Cut("\n"+cmp.Or(field.Doc, field.Comment).Text(), "\n+")
				for _, id := range field.Names {
					found[named.Name.Name+"."+id.Name] = strings.Join(strings.Fields(text), " ")
				}
			}
		}
	}
	return found, nil
}

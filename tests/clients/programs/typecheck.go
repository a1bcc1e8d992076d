// typecheck FILE...: checks the types of packages for $GOOS, without compiling anything. Each package is one
// file, and may import those before it by their names.
package main

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
)

type packages struct {
	checked  map[string]*types.Package
	standard types.Importer
}

func (p packages) Import(path string) (*types.Package, error) {
	if found := p.checked[path]; found != nil {
		return found, nil
	}
	return p.standard.Import(path)
}

func main() {
	files := token.NewFileSet()
	known := packages{map[string]*types.Package{}, importer.ForCompiler(files, "source", nil)}
	for _, name := range os.Args[1:] {
		file, err := parser.ParseFile(files, name, nil, 0)
		if err == nil {
			config := types.Config{Importer: known}
			known.checked[file.Name.Name], err = config.Check(file.Name.Name, files, []*ast.File{file}, nil)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

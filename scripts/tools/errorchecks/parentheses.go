package main

import (
	"go/ast"
	"go/token"

	"golang.org/x/tools/go/analysis"
)

// parentheses spares readers the precedence of && over ||. The flag -fix adds what is missing.
var parentheses = &analysis.Analyzer{
	Name: "parentheses",
	Doc:  "report an && expression that is an operand of || without parentheses",
	Run: func(pass *analysis.Pass) (any, error) {
		for _, file := range pass.Files {
			if ast.IsGenerated(file) {
				continue
			}
			for _, and := range bareConjunctions(file) {
				pass.Report(analysis.Diagnostic{
					Pos: and.Pos(), End: and.End(), Message: "&& meets || without parentheses",
					SuggestedFixes: []analysis.SuggestedFix{{Message: "add parentheses", TextEdits: []analysis.TextEdit{
						{Pos: and.Pos(), End: and.Pos(), NewText: []byte("(")},
						{Pos: and.End(), End: and.End(), NewText: []byte(")")},
					}}},
				})
			}
		}
		return nil, nil
	},
}

func bareConjunctions(file *ast.File) (found []ast.Expr) {
	for node := range ast.Preorder(file) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			and, ok := operand.(*ast.BinaryExpr)
			if ok && and.Op == token.LAND {
				found = append(found, and)
			}
		}
	}
	return found
}

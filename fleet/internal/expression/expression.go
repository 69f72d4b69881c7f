// Package expression compiles the health rules that people write in CEL. Hub and site use the same: what a push has accepted, a site can run.
package expression

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/ext"
)

// maxLength is in characters; what does not fit is no health rule.
const maxLength = 4096

// Expression is a condition on one object of a site.
type Expression struct{ program cel.Program }

// Compile reads an expression over the variable object that is true or false. What it may cost is bounded.
func Compile(text string) (Expression, error) {
	if len(text) > maxLength {
		return Expression{}, fmt.Errorf("expression of more than %d characters", maxLength)
	}
	env, err := cel.NewEnv(cel.Variable("object", cel.DynType), ext.Strings(), cel.OptionalTypes())
	if err != nil {
		return Expression{}, fmt.Errorf("prepare expressions: %w", err)
	}
	ast, issues := env.Compile(text)
	if issues.Err() != nil {
		return Expression{}, fmt.Errorf("no expression of CEL: %s", strings.TrimPrefix(issues.Errors()[0].Message, "Syntax error: "))
	}
	if t := ast.OutputType(); !t.IsExactType(cel.BoolType) && !t.IsExactType(cel.DynType) {
		return Expression{}, errors.New("expression is not true or false but a " + t.String())
	}
	program, err := env.Program(ast, cel.CostLimit(100_000), cel.InterruptCheckFrequency(100))
	return Expression{program}, err
}

// Holds tells whether the condition holds for an object. A field that is not there yet is an error.
func (e Expression) Holds(ctx context.Context, object map[string]any) (bool, error) {
	value, _, err := e.program.ContextEval(ctx, map[string]any{"object": object})
	if err != nil {
		return false, err
	}
	holds, ok := value.Value().(bool)
	if !ok {
		return false, errors.New("expression is neither true nor false")
	}
	return holds, nil
}

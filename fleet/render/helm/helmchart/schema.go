package helmchart

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	commonutil "helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
)

// SchemaFile is the file of a chart that its values must satisfy.
const SchemaFile = "values.schema.json"

// standardDialect matches the metaschemas that the validator carries.
var standardDialect = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]/|draft/(2019-09|2020-12)/)?schema#?$`)

// checkValues validates values with Helm's validator. That validator would fetch URLs and read files, so references that
// leave a schema are removed first, and returned as warnings.
func checkValues(c *chart.Chart, values Values) (warnings []Note, err error) {
	eachChart(c, func(one *chart.Chart) {
		if one.Schema == nil {
			return
		}
		var tree any
		decoder := json.NewDecoder(bytes.NewReader(one.Schema))
		decoder.UseNumber()
		if decoder.Decode(&tree) != nil {
			return // the validator says what is wrong
		}
		outside := map[string]bool{}
		dropOutsideReferences(tree, outside)
		if local, err := json.Marshal(tree); err == nil {
			one.Schema = local
		}
		if refs := slices.Sorted(maps.Keys(outside)); len(refs) > 0 {
			text := "values are not checked against " + refs[0]
			if len(refs) > 1 {
				text += fmt.Sprintf(" and %d more references", len(refs)-1)
			}
			warnings = append(warnings, Note{one.ChartFullPath() + "/" + SchemaFile, text + ": schemas are not fetched"})
		}
	})
	if err := commonutil.ValidateAgainstSchema(c, values); err != nil {
		return warnings, fmt.Errorf("%w: %w", ErrSchema, err)
	}
	return warnings, nil
}

func dropOutsideReferences(node any, dropped map[string]bool) {
	switch x := node.(type) {
	case Values:
		for key, child := range x {
			text, isText := child.(string)
			isRef := key == "$ref" || key == "$dynamicRef" || key == "$recursiveRef"
			switch {
			case isText && isRef && !strings.HasPrefix(text, "#"):
				dropped[text] = true
				delete(x, key)
			case isText && key == "$schema" && !standardDialect.MatchString(text):
				delete(x, key)
			default:
				dropOutsideReferences(child, dropped)
			}
		}
	case []any:
		for _, child := range x {
			dropOutsideReferences(child, dropped)
		}
	}
}

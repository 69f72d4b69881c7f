package api

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

var operators = map[selection.Operator]metav1.LabelSelectorOperator{
	selection.Equals: metav1.LabelSelectorOpIn, selection.DoubleEquals: metav1.LabelSelectorOpIn, selection.In: metav1.LabelSelectorOpIn,
	selection.NotEquals: metav1.LabelSelectorOpNotIn, selection.NotIn: metav1.LabelSelectorOpNotIn,
	selection.Exists: metav1.LabelSelectorOpExists, selection.DoesNotExist: metav1.LabelSelectorOpDoesNotExist,
}

// ParseSelector reads a selector as people write it for kubectl into the form that objects hold. metav1.ParseToLabelSelector refuses !=, and of
// two values of one label keeps the last, which chooses more sites than the text does.
func ParseSelector(text string) (*metav1.LabelSelector, error) {
	terms, err := labels.ParseToRequirements(text)
	if err != nil {
		return nil, err
	}
	out := &metav1.LabelSelector{}
	for _, term := range terms {
		operator, known := operators[term.Operator()]
		if !known {
			return nil, fmt.Errorf("%s compares numbers, which the selector of an object cannot", &term)
		}
		values := term.Values().List()
		if _, taken := out.MatchLabels[term.Key()]; operator == metav1.LabelSelectorOpIn && len(values) == 1 && !taken {
			metav1.AddLabelToSelector(out, term.Key(), values[0])
			continue
		}
		out.MatchExpressions = append(out.MatchExpressions, metav1.LabelSelectorRequirement{Key: term.Key(), Operator: operator, Values: values})
	}
	return out, nil
}

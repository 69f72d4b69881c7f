package nodeapi

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metatable "k8s.io/apimachinery/pkg/api/meta/table"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/duration"
)

// table prints nodes as kubectl's columns: those that people know, and what sites have besides.
type table struct{}

var columns = []metav1.TableColumnDefinition{
	{Name: "Name", Type: "string", Format: "name"},
	{Name: "Status", Type: "string"},
	{Name: "Roles", Type: "string"},
	{Name: "Age", Type: "string"},
	{Name: "Version", Type: "string"},
	{Name: "Boxes", Type: "string", Description: "ready of all, as the site said last"},
	{Name: "Last word", Type: "string", Description: "how long ago the hub heard of the site"},
	{Name: "Release", Type: "string", Priority: 1},
	{Name: "Atoll", Type: "string", Priority: 1},
	{Name: "Uplink", Type: "string", Priority: 1},
}

// ConvertToTable implements rest.TableConvertor.
func (table) ConvertToTable(_ context.Context, obj, options runtime.Object) (*metav1.Table, error) {
	t := &metav1.Table{}
	if o, ok := options.(*metav1.TableOptions); !ok || !o.NoHeaders {
		t.ColumnDefinitions = columns
	}
	if list, err := meta.ListAccessor(obj); err == nil {
		t.ResourceVersion, t.Continue, t.RemainingItemCount = list.GetResourceVersion(), list.GetContinue(), list.GetRemainingItemCount()
	} else if one, err := meta.CommonAccessor(obj); err == nil {
		t.ResourceVersion = one.GetResourceVersion()
	}
	switch o := obj.(type) {
	case *corev1.Node:
		t.Rows = []metav1.TableRow{row(o)}
	case *corev1.NodeList:
		t.Rows = make([]metav1.TableRow, 0, len(o.Items))
		for i := range o.Items {
			t.Rows = append(t.Rows, row(&o.Items[i]))
		}
	default:
		return nil, fmt.Errorf("%T is no node", obj)
	}
	return t, nil
}

func row(n *corev1.Node) metav1.TableRow {
	status, boxes, heard := "NotReady", "", "never"
	for _, c := range n.Status.Conditions {
		switch {
		case c.Type == corev1.NodeReady:
			if c.Status == corev1.ConditionTrue {
				status = "Ready"
			}
			if !c.LastHeartbeatTime.IsZero() {
				heard = duration.HumanDuration(time.Since(c.LastHeartbeatTime.Time)) + " ago"
			}
		case c.Type == "BoxesReady":
			var ready, all int
			if _, err := fmt.Sscanf(c.Message, "%d of %d", &ready, &all); err == nil {
				boxes = fmt.Sprintf("%d/%d", ready, all)
			}
		}
	}
	return metav1.TableRow{
		Cells: []any{
			n.Name, status, "site", metatable.ConvertToHumanReadableDateType(n.CreationTimestamp), n.Status.NodeInfo.KubeletVersion, boxes, heard,
			n.Annotations["fleet.atoll.dev/release"], strings.TrimPrefix(n.Status.NodeInfo.OSImage, "atoll "), n.Annotations["fleet.atoll.dev/uplink"],
		},
		Object: runtime.RawExtension{Object: n},
	}
}

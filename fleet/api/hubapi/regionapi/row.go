package regionapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

const maxRowBytes = 128 << 10

// Row is what a parent learns of a site.
type Row struct {
	Name    string            `json:"name"`
	Labels  map[string]string `json:"labels,omitempty"`
	Created metav1.Time       `json:"created,omitzero"`
	Spec    api.SiteSpec      `json:"spec,omitzero"`
	Status  api.SiteStatus    `json:"status"`
}

// RowOf leaves out what should stay in the region, and what changes all day at a site where nothing happens.
func RowOf(site *api.Site) Row {
	row := Row{Name: site.Name, Labels: site.Labels, Created: site.CreationTimestamp, Spec: site.Spec, Status: site.Status}
	st := &row.Status
	row.Spec.Variables, st.Devices, st.NodeSettings, st.Hub = nil, nil, nil, ""
	if st.Phase == api.PhaseConnected {
		st.LastSeen = nil
	}
	st.Nodes = slices.Clone(st.Nodes)
	for i := range st.Nodes {
		n := &st.Nodes[i]
		n.UsedCPU, n.UsedMemory, n.Pods, n.DiskID = 0, 0, 0, ""
	}
	return row
}

// ParseRow reads and checks a row. After an error the name is set if the row has a valid one.
func ParseRow(data []byte) (Row, error) {
	var row Row
	err := json.Unmarshal(data, &row)
	if !wire.ValidName(row.Name) {
		return Row{}, errors.New("a row has no valid name")
	}
	if err == nil && len(data) > maxRowBytes {
		err = fmt.Errorf("it has more than %d bytes", maxRowBytes)
	}
	if problems := validation.ValidateLabels(row.Labels, field.NewPath("labels")); err == nil && len(problems) > 0 {
		err = problems[0]
	}
	if err != nil {
		return Row{Name: row.Name}, fmt.Errorf("the row of site %s: %w", row.Name, err)
	}
	return row, nil
}

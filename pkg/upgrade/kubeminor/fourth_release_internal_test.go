package kubeminor

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestMinorOfTheFourthRelease(t *testing.T) {
	r, err := Disk{File: releasedtest.Open(t, "4ed177bf/shop.tar.zst").Path("kubernetes.json")}.read()
	if err != nil || r.Minor != 37 {
		t.Errorf("the record is %+v, %v", r, err)
	}
}

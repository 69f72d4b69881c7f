package kubeminor

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestMinorOfTheFourthRelease(t *testing.T) {
	r, err := Disk{File: releasedtest.FourthShop(t).Path("kubernetes.json")}.read()
	if err != nil || r.Minor != 37 {
		t.Errorf("the record is %+v, %v", r, err)
	}
}

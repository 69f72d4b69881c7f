package fleet_test

import "testing"

// The story of one whole shop.
func TestShop(t *testing.T) {
	s := openShop(t, shopOptions{})
	s.wantAllSales()
}

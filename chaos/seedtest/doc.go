// Package seedtest gives tests their seeds. A test that draws a new seed in each run can fail for unchanged code. So the
// seeds are fixed, and only the variable VIPKV_SEED changes them. make sets it from SEED.
package seedtest

package placement

// ScatterRange carries out schedule.Planner.Scatter. It fails with NotLeader or NotFound.
func (d *Driver) ScatterRange(id uint64) (unfinished bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := d.rangeLocked(id)
	if err != nil {
		return false, err
	}
	return d.mu.act.planner.Scatter(r), nil
}

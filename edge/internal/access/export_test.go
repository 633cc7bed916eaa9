package access

func (c Caller) IsInternal() bool { return c.isInternal }
func (c Caller) IsOperator() bool { return c.isOperator }

"""Explains a step that the leader has planned: `facts` keeps references, and `reasoning` computes from them later."""

"""Builders, fakes and recorded data that tests share. Test files import from here, never from each other."""

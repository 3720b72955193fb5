"""The embedded exchange: matching engine, modelled liquidity, accounts, and Binance Spot's interfaces."""

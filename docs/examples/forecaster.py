"""A small neural network that forecasts each instrument's next return, and is trained again every 250 bars.

It needs PyTorch and `--account margin`. It shows how to run and time a model; do not expect it to earn money.
`tradetui experiment t`, or `a` in the monitor, compares one call of the network per instrument with one batch.
"""

import numpy as np
import torch
from torch import nn
from tradetui import Market, Strategy, Targets, switch

LAGS = 16
UPDATES = 300
BATCH_SIZE = 256


class Forecaster(Strategy):
    history = LAGS + 1
    fit_history = 500
    refit_every = 250
    batched = switch("inference", off="one by one", on="batch")

    def start(self, market: Market) -> None:
        """Train a new network. tradetui has seeded PyTorch, so every node draws the same weights and batches."""
        torch.set_num_threads(1)  # The order of a sum, and so its rounding, depends on the number of threads.
        by_name = np.argsort(market.symbols)  # A backtest and a live market then draw the same batches.
        has_outcome = torch.tensor(market.known[by_name, LAGS + 1 :])  # False in a gap, and before a listing
        samples = returns_of(market.closes[by_name]).unfold(1, LAGS + 1, 1)[has_outcome]
        features, outcomes = scaled(samples).split(LAGS, dim=1)

        # A batch rounds differently from a single row. In float64, that is far too little to change a forecast's sign.
        self.network = nn.Sequential(nn.Linear(LAGS, 32), nn.Tanh(), nn.Linear(32, 1)).double()
        optimiser = torch.optim.AdamW(self.network.parameters(), lr=0.003)
        for rows in torch.randint(len(samples), (UPDATES, BATCH_SIZE)):
            optimiser.zero_grad()
            nn.functional.huber_loss(self.network(features[rows]), outcomes[rows]).backward()
            optimiser.step()
        self.network.eval()

    def signals(self, market: Market) -> Targets:
        """Hold the instruments whose forecast is positive. A spot account can do that too."""
        with self.span("features"):
            features = scaled(returns_of(market.closes[:, -LAGS - 1 :]))
        with self.span("inference"), torch.inference_mode():
            forecasts = self.network(features) if self.batched else torch.stack([self.network(row) for row in features])
        return Targets(forecasts > 0, sizes=0.04, stop_loss=0.1, rebalance=False)


def returns_of(closes: np.ndarray) -> torch.Tensor:
    """Convert closes [instruments, bars] to log returns [instruments, bars - 1]."""
    return torch.tensor(closes).log().diff()


def scaled(returns: torch.Tensor) -> torch.Tensor:
    """Divide each row by the volatility of its first `LAGS` returns, so that one network suits all instruments."""
    volatility = returns[:, :LAGS].std(dim=1, keepdim=True)
    return (returns / (volatility + 1e-9)).clamp(-5, 5)

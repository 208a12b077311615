"""What `run` starts in tasks. The argument names one function, which compares the GPU's result with the CPU's."""

import os
import sys
from pathlib import Path

import torch


def product():
    left, right = torch.rand(2, 512, 512)
    torch.testing.assert_close((left.cuda() @ right.cuda()).cpu(), left @ right, rtol=1e-3, atol=1e-3)


def compile():
    """Triton looks for the driver by itself, in the loader's cache."""

    def formula(values):
        return (values.sin() + values.cos()).square()

    # What an earlier task has compiled would hide a failure.
    os.environ["TRITON_CACHE_DIR"] = os.environ["TORCHINDUCTOR_CACHE_DIR"] = os.environ["MESOS_SANDBOX"] + "/cache"
    values = torch.rand(4096)
    torch.testing.assert_close(torch.compile(formula)(values.cuda()).cpu(), formula(values), rtol=1e-4, atol=1e-4)


def loader():
    """The workers send their batches through shared memory."""
    batches = torch.utils.data.DataLoader(torch.ones(256, 3, 224, 224), batch_size=32, num_workers=2, pin_memory=True)
    assert sum(it.cuda().double().sum().item() for it in batches) == 256 * 3 * 224 * 224


def nccl():
    torch.distributed.init_process_group("nccl", store=torch.distributed.HashStore(), rank=0, world_size=1)
    values = torch.arange(8.0, device="cuda")
    torch.distributed.all_reduce(values)
    assert values.tolist() == list(range(8))
    torch.distributed.destroy_process_group()


def no_gpu():
    assert not torch.cuda.is_available()
    for device in Path("/dev").glob("nvidia[0-9]*"):
        try:
            os.close(os.open(device, os.O_RDWR))
        except PermissionError:
            continue
        raise AssertionError(f"{device} can be opened")


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    print(f"{sys.argv[1]} is right")

"""Goal: deploy/Dockerfile builds from the checkout, with the arguments of compose.yaml. This compiles the product."""
import shutil

import images
from cluster import ROOT
from compose import SERVICES
from test_stack import PAGE

# npm may reach its registry through a proxy whose certificate only this machine's own authorities sign.
AUTHORITIES = "/usr/local/share/ca-certificates"


def test_the_whole_image_builds_and_serves():
    images.base()
    arguments = [f"--build-arg={name}={value}" for name, value in SERVICES["passwords"]["build"]["args"].items()]
    # The host has no registry of images, so its own micromamba stands for the image with that program.
    mamba = images.CACHE / "micromamba"
    (mamba / "bin").mkdir(parents=True, exist_ok=True)
    shutil.copy(shutil.which("micromamba"), mamba / "bin")
    images.build("whole", ROOT, f"--file={images.DOCKERFILE}", f"--volume={AUTHORITIES}:{AUTHORITIES}:ro",
                 f"--build-context=mambaorg/micromamba:2={mamba}", *arguments)
    archive = images.CACHE / "whole.tar"
    archive.unlink(missing_ok=True)
    images.export("whole", archive, "fluxkv")
    images.run("buildah", "rmi", "whole")
    with images.docker_guest(archive) as guest:
        guest.run(f"docker load -i {archive.name}; {PAGE.command('docker run')}")
        guest.wait(PAGE.command("docker exec"))
        assert guest.run("redis-cli set hello world") == "OK"

"""A Django site that checks Host, with its management commands and a worker."""
import logging, signal, sys, time

from django.conf import settings
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

logging.basicConfig()
settings.configure(
    ALLOWED_HOSTS=["localhost", "shop.example.com"],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "USER": "shop", "NAME": "postgres"}},
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth"],
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
)
application = get_wsgi_application()

from django.contrib.auth.models import User  # needs the settings

urlpatterns = [path("", lambda request: HttpResponse(f"{User.objects.count()} users"))]

if sys.argv[1:] == ["work"]:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    while True:
        User.objects.count()
        time.sleep(0.5)
elif __name__ == "__main__":
    execute_from_command_line()
